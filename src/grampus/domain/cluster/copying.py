"""The answer of a server that needs more time to store a blob."""

from __future__ import annotations

from grampus.errors import NoQuorum


class StillCopying(NoQuorum):
    """A server has received a blob, and is still making it durable. Ask the same server again."""
