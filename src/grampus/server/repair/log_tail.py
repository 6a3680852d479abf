"""Applies the entries of a stopped node's log that its ledger lacks.

If an earlier release wrote them, their rules may be gone, and today's rules decide them again. The
log doesn't say what the answers were, so a command that is refused now may have been confirmed.
"""

from __future__ import annotations

from collections.abc import Iterable
from functools import cache
from pathlib import Path

import msgspec

from grampus.errors import FolderError, Outdated
from grampus.ledger import versions
from grampus.ledger.actor import without_actor
from grampus.ledger.commands import RaiseVersion, Refusal
from grampus.ledger.ledger import Ledger
from grampus.ledger.migrations.old_files import release_of
from grampus.storage.wal.record import NORMAL, Entry

_DECODER = msgspec.msgpack.Decoder(list[bytes])


class LogTail:
    def __init__(self, folder: Path, version: int) -> None:
        """`version` is the apply version that the folder's ledger had before its migration."""
        self._folder = folder
        #: The apply version under which the next entry was written.
        self._version = version

    def apply(self, ledger: Ledger, entries: Iterable[Entry]) -> None:
        """Skips changes of members. Raises FolderError if a confirmed write might be lost."""
        for entry in entries:
            if entry.change != NORMAL:
                ledger.apply_members(entry.index, entry.term, ledger.members)
            elif self._version >= versions.OLDEST_APPLIED:
                ledger.apply(entry.index, entry.term, _commands(entry))
            else:
                self._apply_old(ledger, entry)

    def _apply_old(self, ledger: Ledger, entry: Entry) -> None:
        commands = _commands(entry)
        try:
            answers, _ = ledger.apply(entry.index, entry.term, commands)
        except Outdated as error:
            raise self.refusal(entry, "has a command that this release doesn't know") from error
        for command, answer in zip(commands, answers, strict=True):
            self._version = max(self._version, _raises_to(command))
            if isinstance(answer, Refusal) and self._version < versions.OLDEST_APPLIED:
                if (tag := _tag(without_actor(command))) not in _repeated_by_leader():
                    what = f"has the command {tag}, which this release refuses ({answer.reason})"
                    raise self.refusal(entry, what)

    def refusal(self, entry: Entry, what: str) -> FolderError:
        release = release_of(min(self._version, versions.OLDEST_APPLIED - 1))
        return FolderError(
            f"the ledger in {self._folder} is behind its log, and entry {entry.index} {what}."
            f" Nothing was changed. Start Grampus {release}, or the later release that last ran"
            " here, and stop it once it is ready. In a cluster, do that on all servers, or use"
            " its cluster recover if they are lost. Then upgrade again"
        )


def begins_with_current_rules(first: Entry) -> bool:
    """Returns True if a log with this first entry gives the same ledger as it did originally."""
    return any(_raises_to(each) >= versions.OLDEST_APPLIED for each in _commands(first)[:1])


def _commands(entry: Entry) -> list[bytes]:
    return _DECODER.decode(entry.payload) if entry.payload else []


def _tag(command: bytes) -> str:
    return str(msgspec.msgpack.decode(command)[0])


def _raises_to(command: bytes) -> int:
    if _tag(command) != RaiseVersion.__struct_config__.tag:
        return 0
    return msgspec.msgpack.decode(command, type=RaiseVersion).to


@cache
def _repeated_by_leader() -> frozenset[str]:
    """Returns the tags of the leader's own decisions, which it makes again if they are still due.

    Those about a worker session aren't among them. If a start is refused, the later attempts get
    other numbers, and their reports would count for the wrong tasks."""
    return frozenset(
        kind.__struct_config__.tag
        for kind in versions.command_types(versions.OLDEST_APPLIED)
        if "epoch" in kind.__struct_fields__ and "session" not in kind.__struct_fields__
    )
