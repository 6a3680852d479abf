"""The errors that Grampus raises on purpose. The type says who can solve the problem, and
determines the exit code of the command line.

GrampusError
├── UsageError            2   the request makes no sense
│   ├── InvalidInput      2   a file, a field or a value is wrong; contains all problems
│   └── TooLarge          2   the value exceeds a size limit
├── ServerUnreachable     3   no server answers at the known addresses
│   ├── NoQuorum          3   no majority of the servers is available: nothing happened
│   └── OutcomeUnknown    3   no answer arrived in time: it may have happened
├── Refused               4   the server understood the request and declined it
│   ├── Overloaded        4   the server has too much to do: try again after `retry_after` seconds
│   ├── Forbidden         4   the user or token lacks the role that the request needs
│   ├── ConditionFailed   4   the key is not in the state that the request requires
│   ├── SessionUnknown    4   the session has ended, and its keys and locks are gone
│   ├── LockLost          4   the lock is no longer held
│   ├── Compacted         4   that part of the history is deleted: `first` is still available
│   ├── Lagging           4   this server is behind what the client has seen: use another server
│   ├── NotLeader         4   this server does not lead: nothing happened
│   ├── VaultLocked       4   no server has the key that opens the secrets
│   └── NotAdmitted       4   server and client do not belong together: nothing happened
│       ├── Unauthorized     4   the credentials are missing or not valid here
│       ├── WrongCluster     4   the server belongs to another cluster
│       ├── WrongHistory     4   the server has another cluster history than the client has seen
│       └── VersionMismatch  4   one side is too old for the other
├── WritesNotSent         3   a retry queue has writes that are not confirmed: see `writes`
├── NotFound              6   the requested object does not exist
│   └── SecretMissing     6   there is no such secret or connection for the workflow
├── FolderError           4   this process must not use that data folder
├── Outdated              4   this program is older than its cluster
├── Diverged              4   the ledger of this server differs from that of the majority
└── ProtocolError         70  the other side of a connection violated the protocol

A command that `apply` refuses is answered with a value (`ledger.commands.Refusal`), not with an
exception.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Any

#: Number of problems at which a check of an input stops, and how many of them an error lists.
MAX_PROBLEMS, MAX_LISTED_PROBLEMS = 1000, 200
#: Maximum number of characters of each part of a listed problem.
_MAX_PART = 4000
_MORE = re.compile(r"and (\d+) more problems?(, at least)?")


@dataclass(frozen=True, slots=True)
class Problem:
    """One problem of an input, and how to solve it."""

    #: What is wrong and what to do, in one sentence, without the location.
    message: str
    #: The file as the user named it; None for a value that is not from a file.
    file: str | None = None
    #: Line number from 1 on, if it is known.
    line: int | None = None
    #: Path of the field, e.g. `tasks.load.retry.max`.
    field: str | None = None
    #: The value that was found, as text.
    found: str | None = None
    #: The allowed values, as text.
    allowed: str | None = None

    def __str__(self) -> str:
        place = ":".join(str(x) for x in (self.file, self.line) if x is not None)
        parts = [p for p in (place, self.field) if p]
        text = ": ".join([*parts, self.message])
        if self.found is not None:
            text += f" (found {self.found}"
            text += f"; allowed: {self.allowed})" if self.allowed is not None else ")"
        elif self.allowed is not None:
            text += f" (allowed: {self.allowed})"
        return text


class GrampusError(Exception):
    """The base class of all errors that Grampus raises on purpose."""

    exit_code = 70


class UsageError(GrampusError):
    """The request makes no sense."""

    exit_code = 2


class InvalidInput(UsageError):
    """A file, a field or a value is wrong. `problems` contains all problems that were found, not
    only the first one. Beyond MAX_LISTED_PROBLEMS, a last one says how many more there are."""

    def __init__(self, problems: Sequence[Problem]) -> None:
        #: The number of problems, including those that are not listed.
        self.count = sum(_left_out(each) or 1 for each in problems)
        listed = _first_of_each_file([each for each in problems if not _left_out(each)])
        more = [more_problems(left, self.count)] if (left := self.count - len(listed)) else []
        self.problems = (*map(_shortened, listed), *more)
        super().__init__("\n".join(str(p) for p in self.problems))


def more_problems(count: int, total: int = 0) -> Problem:
    """Returns the problem that stands for `count` further ones, of `total` that were found."""
    stopped = ", at least" if total >= MAX_PROBLEMS else ""
    return Problem(f"and {count} more problem{'s' * (count > 1)}{stopped}")


def _left_out(problem: Problem) -> int:
    """Returns the count of a problem of `more_problems`, and 0 for others."""
    found = _MORE.fullmatch(problem.message)
    return int(found[1]) if found else 0


def _first_of_each_file(problems: list[Problem]) -> list[Problem]:
    """Returns at most MAX_LISTED_PROBLEMS, in their order. One file does not crowd out others."""
    seen = Counter[str | None]()
    ranks = []
    for index, problem in enumerate(problems):
        ranks.append((seen[problem.file], index))
        seen[problem.file] += 1
    return [problems[i] for i in sorted(i for _, i in sorted(ranks)[:MAX_LISTED_PROBLEMS])]


def _shortened(problem: Problem) -> Problem:
    """Returns the problem without the middle of parts that repeat a very long input."""
    for name in ("message", "field", "found", "allowed"):
        if len(text := getattr(problem, name) or "") > _MAX_PART:
            short: dict[str, Any] = {name: f"{text[: _MAX_PART // 2]}…{text[-_MAX_PART // 4 :]}"}
            problem = replace(problem, **short)
    return problem


class TooLarge(UsageError):
    """The value exceeds a size limit."""


class ServerUnreachable(GrampusError):
    """No server answers at the known addresses."""

    exit_code = 3


class NoQuorum(ServerUnreachable):
    """No majority of the servers is available. Nothing happened: try again when they are back."""


class OutcomeUnknown(ServerUnreachable):
    """No answer arrived in time. The request may have been executed. A read shows whether it was,
    because the client raises this only when no server can accept it any more. If it is waiting for
    a hanging disk, you may see it only later, but before your next write."""


class Refused(GrampusError):
    """The server understood the request and declined it, because of a conflict, a rule or a
    state."""

    exit_code = 4


class Overloaded(Refused):
    """The server has too much to do. Try again after `retry_after` seconds."""

    def __init__(self, message: str, retry_after: int = 1) -> None:
        self.retry_after = retry_after
        super().__init__(message)


class Forbidden(Refused):
    """The user or token lacks the role that the request needs. The message names it."""


class NotLeader(Refused):
    """This server does not lead, or leads no longer. Nothing happened: ask the leader."""

    def __init__(self, message: str, leader: str | None = None) -> None:
        #: HOST:PORT where the leader listens for nodes, when it is known.
        self.leader = leader
        super().__init__(message)


class ConditionFailed(Refused):
    """The key is not in the state that the request requires. Nothing happened: read the key, then
    decide."""

    def __init__(self, message: str, revision: int) -> None:
        #: Revision of the last change of the key; 0 if the key does not exist.
        self.revision = revision
        super().__init__(message)


class VaultLocked(Refused):
    """Secrets exist, and this server has no key that opens them. `grampus secret unlock` gives it
    one."""


class SessionUnknown(Refused):
    """The session has ended, and its keys and locks are gone. Start a new session."""


class LockLost(Refused):
    """The lock is no longer held. Stop the work that it protects."""


class Compacted(Refused):
    """The requested part of the history is deleted. Read the keys again, then watch from the
    revision after that read."""

    def __init__(self, message: str, first: int) -> None:
        #: The first revision that can still be watched from.
        self.first = first
        super().__init__(message)


class Lagging(Refused):
    """This server is behind what the client has seen. Nothing happened: ask another server."""


class NotAdmitted(Refused):
    """The server and the client do not belong together. Nothing happened; another server may accept
    the request."""


class Unauthorized(NotAdmitted):
    """The request contains no token, certificate or credential, or one that is not valid here."""


class WrongCluster(NotAdmitted):
    """The server belongs to another cluster than the client expects. Check the addresses and the
    token."""


class WrongHistory(NotAdmitted):
    """The server has another cluster history than the client has seen: the cluster was recovered or
    restored since, or this server still has the old history. Nothing happened."""

    def __init__(self, message: str, history: str = "", revision: int = 0) -> None:
        #: The cluster history of the server that answered, and its newest revision. Each later
        #: history of a cluster has revisions that are higher by 2^32.
        self.history = history
        self.revision = revision
        super().__init__(message)


class VersionMismatch(NotAdmitted):
    """One side is too old for the other. The message says which version to install where."""


#: The errors that keep their type over every connection, by their names in the protocol.
NOT_ADMITTED: dict[str, type[NotAdmitted]] = {
    "unauthorized": Unauthorized,
    "wrong-cluster": WrongCluster,
    "wrong-history": WrongHistory,
    "version-mismatch": VersionMismatch,
}


def name_of(error: GrampusError) -> str:
    """Returns the name of the error in NOT_ADMITTED, or "" for any other error."""
    return next((name for name, kind in NOT_ADMITTED.items() if isinstance(error, kind)), "")


class WritesNotSent(GrampusError):
    """A retry queue has writes that the servers have refused, or have not confirmed in time."""

    exit_code = 3

    def __init__(self, message: str, writes: Sequence[Any] = ()) -> None:
        #: In their order, each with its `key`, `value`, `reason` and `may_be_applied`.
        self.writes = list(writes)
        super().__init__(message)


class NotFound(GrampusError):
    """The requested object does not exist."""

    exit_code = 6


class SecretMissing(NotFound):
    """There is no secret or connection with this name that the workflow may read."""

    def __init__(self, name: str, message: str = "") -> None:
        #: As in templates: `secrets.crm_token`, `connections.warehouse.url`.
        self.name = name
        super().__init__(message or f"there is no {name}")


class FolderError(GrampusError):
    """This process must not use that data folder: it is in use, was written by a newer version, is
    a copy, or is not a data folder of Grampus."""

    exit_code = 4


class FolderCopied(FolderError):
    """The data folder is a copy of that of another node, or was restored from a backup. The
    original may still be in use."""


class Outdated(GrampusError):
    """This program is older than its cluster. Install the version of the other servers."""

    exit_code = 4


class Diverged(GrampusError):
    """The ledger of this server differs from that of the majority. Its data folder must not be used
    any more: replace the server."""

    exit_code = 4


class ProtocolError(GrampusError):
    """The other side of a connection violated the protocol."""


def first_error(group: BaseExceptionGroup[BaseException]) -> BaseException:
    """Returns the first exception in a group that is not a group itself."""
    error: BaseException = group
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    return error
