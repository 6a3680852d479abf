"""Defines where a version of a workflow or service comes from."""

from __future__ import annotations

from msgspec import Struct

#: Matches the name of a source: the project whose deployments publish and prune a workflow.
SOURCE_NAME = r"^[A-Za-z0-9][A-Za-z0-9_.-]{0,63}$"
SOURCE_FORMAT = "letters, digits, _, . and -, at most 64"
#: Maximum number of characters of a branch, an author and a message.
TEXT_LIMIT = 200
#: How many earlier commits a deployment names, and its source remembers.
MAX_ANCESTORS = 250


class Checkout(Struct, frozen=True, kw_only=True):
    """The state of a git checkout. Without git, all fields have their defaults."""

    commit: str = ""
    #: Empty for a detached checkout outside of CI.
    branch: str = ""
    author: str = ""
    #: The first line of the commit's message.
    message: str = ""
    #: In wall milliseconds.
    committed_at: int | None = None
    #: True if files had changes that were not committed.
    dirty: bool = False
