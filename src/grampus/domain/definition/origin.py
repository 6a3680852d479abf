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
#: How many first commits a deployment names. Merging another history adds one.
MAX_FIRST_COMMITS = 20
#: In a request that publishes a file only to start it, this header identifies the file's folder.
STARTED_FROM_HEADER = "Grampus-Started-From"


class Repository(Struct, frozen=True, kw_only=True):
    """What tells a project from others with the same name."""

    #: The commits without a parent, the oldest last. A shallow clone knows none.
    first_commits: tuple[str, ...] = ()
    #: The project's folder in the repository; None without git.
    folder: str | None = None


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
