"""Defines the types and formats of identifiers. This module creates no random numbers; callers pass
them as an argument.
"""

from __future__ import annotations

import base64
import hashlib
import re
from typing import NewType

#: 12 random base32 characters in lower case. The client that submits the run creates it.
RunId = NewType("RunId", str)

RUN_ID = re.compile(r"[a-z2-7]{12}\Z")
NAME = re.compile(r"[A-Za-z_][A-Za-z0-9_]{0,63}\Z")
KEY_LIMIT = 200
#: Prefix of the ids of backfills. The rest has the format of a run id.
BACKFILL_PREFIX = "bf-"


def run_id(entropy: bytes) -> RunId:
    """Formats at least 8 random bytes as a run id, which contains 60 bits of them."""
    return RunId(base64.b32encode(entropy[:8]).decode("ascii").lower()[:12])


def run_id_of_key(key: str) -> RunId:
    """Returns the run id for an idempotency key. The same key always gives the same id."""
    return run_id(hashlib.sha256(b"grampus-run-key\0" + key.encode()).digest())


def next_run_id(taken: str, request: str) -> RunId:
    """Returns the id to try next for a request whose own id a client has taken."""
    return run_id_of_key(f"taken:{request}:{taken}")


def is_run_id(text: str) -> bool:
    """Returns True if `text` has the format of a run id."""
    return RUN_ID.match(text) is not None


def is_name(text: str) -> bool:
    """Returns True if `text` can be the name of a workflow, a task or a param: an ASCII identifier
    of at most 64 characters."""
    return NAME.match(text) is not None


def content_hash(data: bytes | bytearray | memoryview) -> str:
    """Returns the hash that names a blob: SHA-256 in hexadecimal."""
    return hashlib.sha256(data).hexdigest()
