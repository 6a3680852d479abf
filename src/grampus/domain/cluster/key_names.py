"""The names of the keys for locks, registrations and nodes."""

from __future__ import annotations

LOCKS, MEMBERS = b"/locks/", b"/members/"
SERVERS, WORKERS = b"/servers/", b"/workers/"
RESERVED = b"/grampus/"
#: The keys below these are those of Grampus itself, and belong to no team.
OF_GRAMPUS = (RESERVED, SERVERS, WORKERS)
#: Suffix of the key that keeps the place of a broken lock's holder until its session ends.
BROKEN = b".broken"


def queue_of(key: bytes) -> bytes | None:
    """Returns `/locks/NAME/` for a key below it, and None for any other key."""
    if not key.startswith(LOCKS):
        return None
    name, slash, _ = key.removeprefix(LOCKS).partition(b"/")
    return LOCKS + name + slash if name and slash else None


def place_in(queue: bytes, session: int) -> bytes:
    """Returns the key of a session's place in the queue of a lock."""
    return queue + b"%016x" % session
