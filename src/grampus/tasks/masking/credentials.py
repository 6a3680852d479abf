"""Masks the credentials that Grampus itself hands out.

They aren't secrets of an attempt, so they change nothing about how it runs. Most have a form that
gives them away, so they are found in the output of any attempt, without knowing their values.
Only the random part is masked, and a mask is as long as what it hides.
"""

from __future__ import annotations

import re
from string import ascii_letters, digits

#: Maximum distance between a byte and another one that decides whether it is masked.
REACH = 256
#: A beginning of a credential is masked from this length on. After a shorter one, at least 90
#: random bits remain unknown.
MIN_PART_BYTES = 24
#: Begins the tokens of the servers that an attempt runs for itself on loopback.
LOCAL_PREFIX = "grampus_local_"

#: Separates a name from its value. A mask must not begin within an escape of JSON.
_GAP = r"(?:\\[^u]|[^\w\\]){1,8}"
#: The group of each pattern is the random part. Each begins with a literal, which `re` finds fast.
_FORMS = tuple(
    re.compile(pattern.encode())
    for pattern in (
        # Attempts
        r"task\.[a-z2-7]{12}\.\d{1,19}\.([\w-]{24,43})",
        r"attempt\.[a-z2-7]{12}\.\d{1,19}\.([\w-]{24,43})",
        # Services. A name, such as that of a model's layer, has no capital letters.
        r"\.\d{1,19}\.(?=[\w-]{0,42}[A-Z])([\w-]{43})(?![\w-])",
        # Users, webhooks and new nodes
        r"grampus_[a-z2-7]{12}_([a-z2-7]{24,40})",
        r"grampus_hook_(?=[\w-]{0,42}[A-Z])([\w-]{24,43})",
        r"grampus-join\.\w{5,64}\.[a-z2-7]{12}\.([a-z2-7]{24,52})",
        # MLflow and Spark on a worker
        LOCAL_PREFIX + r"([0-9a-f]{24,48})",
        r"//grampus:\d{1,19}-([0-9a-f]{24,64})",
        r"Z3JhbXB1czo([\w+/]{24,120})",  # The same login in base64, as `curl -v` shows it
        r"sc://localhost:\d{1,5}/;token=([\w-]{24,48})",
        # These have no form, but usually follow their name.
        "GRAMPUS_SERVICE_SECRET" + _GAP + r"([\w-]{24,43})",
        "SPARK_CONNECT_AUTHENTICATE_TOKEN" + _GAP + r"([\w-]{24,48})",
        "rampus-[Ss]ecret" + _GAP + r"(?:b')?([\w-]{24,43})",
    )
)
#: Translates the bytes of credentials, also in base64, to 1, and all others to 0.
_IN_ALPHABET = bytes(chr(byte) in f"{ascii_letters}{digits}_-+/" for byte in range(256))


def may_have_credentials(data: bytes) -> bool:
    """Returns False for most output, several times faster than a search."""
    return b"\1" * MIN_PART_BYTES in data.translate(_IN_ALPHABET)


def mask_credentials(data: bytes) -> bytes:
    """Returns `data` with masks. JSON stays valid."""
    if not may_have_credentials(data):
        return data
    spans = [found.span(1) for form in _FORMS for found in form.finditer(data)]
    if not spans:
        return data
    masked = bytearray(data)
    for start, stop in spans:
        masked[start:stop] = b"*" * (stop - start)
    return bytes(masked)


def mask_credentials_in_text(text: str) -> str:
    return mask_credentials(text.encode("utf-8", "surrogatepass")).decode("utf-8", "surrogatepass")
