"""Signed addresses at which a browser opens what a task has written, such as an HTML report.

A tab can't send the header of a login, so the address itself is the credential. It names one
subject and expires after `VALID_MS`. The page is the task's code, so it runs in a sandbox with an
origin of its own: it can't use the login, and it can't connect to anything.
"""

from __future__ import annotations

import base64
import hmac
from pathlib import PurePosixPath

from grampus.api.dependencies import AppState
from grampus.api.http.request_guard import PAGES
from grampus.errors import NotFound

VALID_MS = 600_000
#: Addresses stay the same for so long, so that a browser doesn't load a picture at each refresh.
_STEP_MS = 60_000
_OWN = "'self' data: blob:"
#: Every response at a signed address needs these headers.
PAGE_HEADERS = {
    "Content-Security-Policy": (
        f"sandbox allow-scripts; default-src 'none'; img-src {_OWN}; media-src {_OWN};"
        f" font-src {_OWN}; style-src {_OWN} 'unsafe-inline';"
        f" script-src {_OWN} 'unsafe-inline' 'unsafe-eval'; base-uri 'none'; form-action 'none';"
        " frame-ancestors 'none'"
    ),
    "Referrer-Policy": "no-referrer",
}
_TEXTS = "txt log md rst csv tsv json jsonl yaml yml toml ini cfg xml py sql sh out err diff"
#: By suffix. The types of the operating system would differ from server to server.
_MEDIA_TYPES = {
    **dict.fromkeys(["", *_TEXTS.split()], "text/plain"),
    **{name: f"image/{name}" for name in ("png", "jpeg", "gif", "webp", "avif")},
    "jpg": "image/jpeg",
    "svg": "image/svg+xml",
    "html": "text/html",
    "htm": "text/html",
    "css": "text/css",
    "js": "text/javascript",
    "mp4": "video/mp4",
    "mp3": "audio/mpeg",
    "wav": "audio/wav",
}


def media_type(name: str) -> str:
    """Returns the type as which a browser gets a file."""
    return _MEDIA_TYPES.get(PurePosixPath(name).suffix[1:].lower(), "application/octet-stream")


def sign_page(shared: AppState, kind: str, subject: str) -> str:
    """Returns the path `/pages/KIND/TOKEN`, whose token stands for `subject`, a text without
    slashes. Check the caller's rights first."""
    expires = shared.backend.clock.now() // _STEP_MS * _STEP_MS + VALID_MS
    signed = f"{subject}.{expires}"
    return f"{PAGES}{kind}/{signed}.{_signature(shared, kind, signed)}"


def read_page_token(shared: AppState, kind: str, token: str) -> str:
    """Returns the subject of a token. Raises NotFound if the token is forged or has expired."""
    signed, _, signature = token.rpartition(".")
    if not (token.isascii() and hmac.compare_digest(signature, _signature(shared, kind, signed))):
        raise NotFound("this address is not valid: open the file from the console again")
    subject, _, expires = signed.rpartition(".")
    if shared.backend.clock.now() >= int(expires):
        raise NotFound("this address has expired: open the file from the console again")
    return subject


def _signature(shared: AppState, kind: str, signed: str) -> str:
    key = hmac.digest(shared.node_token.text.encode(), b"grampus pages", "sha256")
    digest = hmac.digest(key, f"{kind} {signed}".encode(), "sha256")
    return base64.urlsafe_b64encode(digest).rstrip(b"=").decode()
