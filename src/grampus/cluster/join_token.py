"""Creates and parses join tokens: `grampus-join.<authority>.<id>.<secret>`.

A token contains the hash of the authority that the new node may trust, or `plain` where there is no
TLS. So the node sends the secret to no other server. The ledger keeps only a hash of the secret.
"""

from __future__ import annotations

import base64
import hashlib
import re

from msgspec import Struct

from grampus.errors import UsageError

#: Number of random bytes that `make` needs.
ENTROPY = 40
#: Default and longest validity of a token, in ms.
LIFE = 3_600_000
LONGEST_LIFE = 7 * 86_400_000
#: Default and longest validity of a reusable token, in ms.
REUSABLE_LIFE = 3650 * 86_400_000
#: Stands in place of the authority's hash where there is no TLS.
PLAIN = "plain"
_TEXT = re.compile(r"grampus-join\.(plain|[0-9a-f]{64})\.([a-z2-7]{12})\.([a-z2-7]{52})\Z")


class JoinToken(Struct, frozen=True):
    """A join token with its secret, of which the ledger contains only a hash."""

    #: `key_hash` of the authority's key, or PLAIN.
    authority: str
    id: str
    secret: str

    @property
    def text(self) -> str:
        return f"grampus-join.{self.authority}.{self.id}.{self.secret}"

    @property
    def encrypted(self) -> bool:
        """True if the cluster has TLS."""
        return self.authority != PLAIN

    def __repr__(self) -> str:
        return f"JoinToken(id={self.id!r})"


def make(authority: str, entropy: bytes) -> JoinToken:
    """Returns a new token from `ENTROPY` random bytes."""
    if len(entropy) < ENTROPY:
        raise ValueError(f"a token takes {ENTROPY} random bytes, not {len(entropy)}")
    return JoinToken(authority, _spell(entropy[:8])[:12], _spell(entropy[8:ENTROPY]))


def parse(text: str) -> JoinToken:
    """Returns the token. Raises UsageError, whose text contains no part of the input."""
    match = _TEXT.match(text.strip())
    if match is None:
        raise UsageError(
            "this is not a join token: it has the form grampus-join.AUTHORITY.ID.SECRET"
        )
    return JoinToken(match[1], match[2], match[3])


def secret_hash(secret: str) -> str:
    """Returns the stored form of a secret: of a token's, or of a worker's credential.

    Both are long and random, so that a plain hash reveals nothing.
    """
    return hashlib.sha256(b"grampus-secret\0" + secret.encode()).hexdigest()


def new_secret(entropy: bytes) -> str:
    """Returns a credential from 32 random bytes."""
    if len(entropy) < 32:
        raise ValueError(f"a credential takes 32 random bytes, not {len(entropy)}")
    return _spell(entropy[:32])


def _spell(data: bytes) -> str:
    return base64.b32encode(data).decode("ascii").lower().rstrip("=")
