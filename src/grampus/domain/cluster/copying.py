"""The answers of a server that needs more time or room to store a blob."""

from __future__ import annotations

from grampus.errors import NoQuorum


class StillCopying(NoQuorum):
    """A server has received a blob, and is still making it durable. Ask the same server again."""


class NoRoomForCopy(NoQuorum):
    """Another node has the blob, but the leader's disk has no room for it."""
