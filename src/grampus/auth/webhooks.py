"""Checks that a webhook may publish its events: by a token, or by a signature over the body.

All signatures are HMAC-SHA256. GitHub signs the body, Stripe and Slack also a time. Standard
Webhooks (standardwebhooks.com) sign id, time and body; some services send the same headers with the
prefix `svix-`.

A check returns why it refuses a request, for the owner of the hook. The reasons never quote the
request, because anybody can send one.
"""

from __future__ import annotations

import base64
import hashlib
import hmac
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from typing import NamedTuple

from grampus.ids import KEY_LIMIT

TOKEN_PREFIX, STANDARD_PREFIX = "grampus_hook_", "whsec_"
#: The query parameter with the token, for senders that cannot set a header.
TOKEN_PARAMETER = "token"
#: Schemes whose secret the sender makes, not its receiver.
SENDER_SECRETS = frozenset({"stripe", "slack"})
#: Maximum difference in ms between the time in a signature and this clock.
TOLERANCE_MS = 300_000
_STANDARD = ("webhook-", "svix-")
#: Fields of a signed event that stay the same when its sender tries again.
ID_FIELDS = {"stripe": ("id",), "slack": ("event_id", "trigger_id")}


class _Signatures(NamedTuple):
    """What a request says about its signature."""

    #: Names of the headers, for messages.
    headers: str
    #: Several are sent while the secret changes.
    given: list[str]
    #: The signed text before the body.
    prefix: str = ""
    #: Seconds since 1970; None if the scheme signs no time.
    time: str | None = None


def make_token(entropy: bytes) -> str:
    """Returns the token of a webhook, from 32 random bytes."""
    return TOKEN_PREFIX + _url_text(entropy)


def make_secret(scheme: str, entropy: bytes) -> str:
    """Returns a secret for signatures of this scheme, from 32 random bytes."""
    if scheme == "standard":
        return STANDARD_PREFIX + base64.b64encode(entropy).decode()
    return _url_text(entropy)


def _url_text(entropy: bytes) -> str:
    return base64.urlsafe_b64encode(entropy).rstrip(b"=").decode()


def hash_token(token: str) -> bytes:
    """Returns the hash that is stored instead of a token. A token is random, so nobody can find it
    from its hash, although that has no salt."""
    return hashlib.sha256(token.encode()).digest()


def check_token(headers: Mapping[str, str], stored: bytes, in_query: Iterable[str] = ()) -> str:
    """Returns why a request does not have the token with this hash, or "" if it has. `in_query` are
    the values of TOKEN_PARAMETER."""
    given = [token for token in (*_tokens_in(headers), *in_query) if token]
    if any([hmac.compare_digest(hash_token(token), stored) for token in given]):
        return ""
    return "the token is wrong" if given else "the request has no token"


def _tokens_in(headers: Mapping[str, str]) -> Iterator[str]:
    yield headers.get("x-gitlab-token", "")
    scheme, _, credentials = headers.get("authorization", "").partition(" ")
    if scheme.lower() == "bearer":
        yield credentials.strip()
    elif scheme.lower() == "basic":
        with suppress(ValueError):
            user, _, password = base64.b64decode(credentials).decode("latin-1").partition(":")
            yield password or user


def check_signature(
    scheme: str, secret: str, headers: Mapping[str, str], body: bytes, now: int
) -> str:
    """Returns why the signature of a request is not valid at the wall time `now` (ms), or "" if it
    is valid."""
    found = _read_signatures(scheme, headers)
    time = found.time
    has_time = time is None or (time.isascii() and time.isdigit() and len(time) < 16)
    if not (has_time and any(found.given)):
        return f"the request has no valid {found.headers}"
    signed = found.prefix.encode() + body
    digests = [hmac.digest(key, signed, "sha256") for key in _keys(scheme, secret)]
    expected = [base64.b64encode(d) if scheme == "standard" else d.hex().encode() for d in digests]
    if not any([hmac.compare_digest(a.encode(), b) for a in found.given for b in expected]):
        return "the signature does not match: the secret is wrong, or a proxy changed the body"
    if time is not None and abs(int(time) * 1000 - now) > TOLERANCE_MS:
        return (
            f"the time of the signature is more than {TOLERANCE_MS // 60_000} minutes off: the"
            " request is old, or a clock is wrong"
        )
    return ""


def _read_signatures(scheme: str, headers: Mapping[str, str]) -> _Signatures:
    if scheme == "github":
        given = _after("sha256=", [headers.get("x-hub-signature-256", "")])
        return _Signatures("X-Hub-Signature-256", given)
    if scheme == "stripe":
        parts = [part.strip() for part in headers.get("stripe-signature", "").split(",")]
        time = next(iter(_after("t=", parts)), "")
        return _Signatures("Stripe-Signature", _after("v1=", parts), f"{time}.", time)
    if scheme == "slack":
        time = headers.get("x-slack-request-timestamp", "")
        given = _after("v0=", [headers.get("x-slack-signature", "")])
        names = "X-Slack-Signature and X-Slack-Request-Timestamp"
        return _Signatures(names, given, f"v0:{time}:", time)
    id, time, signatures = (_standard(headers, name) for name in ("id", "timestamp", "signature"))
    given = _after("v1,", signatures.split()) if id else []
    names = "webhook-id, webhook-timestamp and webhook-signature"
    return _Signatures(names, given, f"{id}.{time}.", time)


def _after(prefix: str, parts: Iterable[str]) -> list[str]:
    return [part.removeprefix(prefix) for part in parts if part.startswith(prefix)]


def _keys(scheme: str, secret: str) -> list[bytes]:
    """Returns the keys that a secret may stand for. That of Standard Webhooks is base64, with or
    without padding, but some services sign with the text itself."""
    keys = [secret.encode()]
    if scheme == "standard":
        text = secret.strip().removeprefix(STANDARD_PREFIX).rstrip("=")
        with suppress(ValueError):
            keys.append(base64.b64decode(text + "=" * (-len(text) % 4), b"-_", validate=True))
    # Anybody could sign with an empty key.
    return [key for key in keys if key]


def event_key(scheme: str, headers: Mapping[str, str], event: object = None) -> str:
    """Returns the key by which a repeated event is recognized, or "" if the request has none.
    `event` is the decoded body.

    If the signature covers an id, the key is that id, and other headers are ignored."""
    if scheme == "standard":
        key = _standard(headers, "id")
    elif scheme in ID_FIELDS:
        fields = event if isinstance(event, dict) else {}
        ids = (fields.get(name) for name in ID_FIELDS[scheme])
        key = next((id for id in ids if id and isinstance(id, str)), "")
    else:
        names = ("idempotency-key", "x-github-delivery", "webhook-id", "svix-id")
        key = next((headers[name] for name in names if headers.get(name)), "")
    return key if len(key) <= KEY_LIMIT else hashlib.sha256(key.encode()).hexdigest()


def _standard(headers: Mapping[str, str], name: str) -> str:
    return next((headers[prefix + name] for prefix in _STANDARD if prefix + name in headers), "")
