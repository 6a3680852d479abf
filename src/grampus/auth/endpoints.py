"""Derives from the API token the secrets with which requests reach endpoints. Every server of a
cluster derives the same ones, so that no server has to store them.
"""

from __future__ import annotations

import base64
import hmac
from functools import lru_cache

#: Prefixes of the credential of an attempt. The second tells a client in the attempt that there are
#: users, so it should use this credential for everything. Servers make no difference.
_ATTEMPT, _SCOPED = "attempt", "task"
#: A key begins with the bytes of the present token. For each earlier token, newest first, follow
#: the revision at which it was replaced and its bytes.
_KEY_BYTES, _REVISION_BYTES = 32, 8
#: An attempt keeps its secret through this many renewals of the token.
MAX_EARLIER_KEYS = 16


def endpoint_key(token: str) -> bytes:
    """Returns the key from which all secrets of endpoints are derived. A gateway knows it, and
    cannot derive the API token from it."""
    return hmac.digest(token.encode(), b"grampus endpoints", "sha256")


def renewed_endpoint_key(key: bytes, token: str, revision: int) -> bytes:
    """Returns the key after `token` has replaced the token of `key`, at this revision. Attempts
    that began before it keep their secrets, and all other secrets change."""
    renewed = endpoint_key(token) + revision.to_bytes(_REVISION_BYTES) + key
    return renewed[: _KEY_BYTES + MAX_EARLIER_KEYS * (_REVISION_BYTES + _KEY_BYTES)]


def attempt_secret(key: bytes, run: str, fencing_token: int) -> str:
    """Returns the secret of one attempt. Gateways add it to each request for that attempt."""
    # A fencing token is the revision at which its attempt began.
    while 0 <= fencing_token < int.from_bytes(key[_KEY_BYTES : _KEY_BYTES + _REVISION_BYTES]):
        key = key[_KEY_BYTES + _REVISION_BYTES :]
    signature = _keyed_hmac(key[:_KEY_BYTES]).copy()
    signature.update(f"attempt {run} {fencing_token}".encode())
    return _text(signature.digest())


@lru_cache(maxsize=4)
def _keyed_hmac(key: bytes) -> hmac.HMAC:
    """Copying this is cheaper than `hmac.digest`, for which OpenSSL looks up its algorithms."""
    return hmac.new(key, digestmod="sha256")


def service_token(key: bytes, service: str, number: int) -> str:
    """Returns the token with which programs use one service. A higher `number` replaces it."""
    mac = _text(hmac.digest(key[:_KEY_BYTES], f"service {service} {number}".encode(), "sha256"))
    return f"{service}.{number}.{mac}"


def is_service_token(key: bytes, service: str, number: int, text: str) -> bool:
    """Returns True if `text` is the present token of the service. Takes the same time for each
    text."""
    expected = service_token(key, service, number).encode()
    return hmac.compare_digest(text.encode("utf-8", "surrogatepass"), expected)


def spark_token(key: bytes, service: str) -> str:
    """Returns the token that a Spark service asks of its clients. It stays the same for all of its
    replicas."""
    return _text(hmac.digest(key[:_KEY_BYTES], f"spark {service}".encode(), "sha256"))


def attempt_credential(
    run: str, fencing_token: int, secret: str, *, is_scoped: bool = False
) -> str:
    """Returns the credential with which an attempt that has this secret uses the HTTP API."""
    return f"{_SCOPED if is_scoped else _ATTEMPT}.{run}.{fencing_token}.{secret}"


def read_attempt_credential(key: bytes, text: str) -> tuple[str, int] | None:
    """Returns run and fencing token of a credential, or None if it is not valid. Does not check
    whether the attempt is still running."""
    kind, _, rest = text.partition(".")
    run, _, rest = rest.partition(".")
    number, _, secret = rest.partition(".")
    if kind not in (_ATTEMPT, _SCOPED) or not (
        number.isascii() and number.isdecimal() and len(number) < 20
    ):
        return None
    expected = attempt_secret(key, run, int(number)).encode()
    given = secret.encode("utf-8", "surrogatepass")
    return (run, int(number)) if hmac.compare_digest(given, expected) else None


def _text(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()
