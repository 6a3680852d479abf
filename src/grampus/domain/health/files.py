"""What a server knows about the copies of stored files, and the conditions that follow from it."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from msgspec import Struct

from grampus.domain.health.condition import Condition

FILES_LOST, FEW_COPIES = "files_lost", "few_copies"
#: Ends the refusal of a step that would lose files. The CLI recognizes it, and asks instead.
TO_ACCEPT_LOSS = "To go on anyway, pass --accept-loss"
#: Begins the refusal of a step that will be safe later. The CLI recognizes it, and waits.
NOT_YET = "not yet"
TO_BRING_BACK = (
    "If you have a former server's data folder, copy the contents of its folder `blobs` into that"
    " of any server. Otherwise, take the files from a backup, or delete what is affected"
)
KEEP_FOLDER = (
    "keep the old data folder until grampus cluster check passes and you no longer need its backups"
)
TO_JOIN_AGAIN = f"To let it join again, start it with a new folder, and {KEEP_FOLDER}"


class FileReport(Struct, frozen=True, array_like=True):
    """The result of a server's last check of the files that the ledger names."""

    #: A checksum of the voters at the time; 0 before the first check of this process.
    voters: int = 0
    #: Files that this server lacks, and that another one has or may have.
    lacks: int = 0
    #: Those of them that fewer servers are known to have than a write needs.
    scarce: int = 0
    #: Files that every server has said it lacks.
    lost: int = 0
    #: How many of the `scarce` files may exist only on a server that doesn't respond.
    unreachable: int = 0


class MissingFiles(Struct, frozen=True):
    count: int = 0
    #: What some of them belong to, such as `dataset sales`.
    owners: tuple[str, ...] = ()

    def __str__(self) -> str:
        return count_files(self.count) + (f" ({', '.join(self.owners)})" if self.owners else "")


class FileCheck(Struct, frozen=True):
    """The files that no server can supply."""

    #: Every server has said that it lacks these.
    lost: MissingFiles = MissingFiles()
    #: Only a server that doesn't respond may have these.
    unreachable: MissingFiles = MissingFiles()


def count_files(count: int) -> str:
    return "1 stored file" if count == 1 else f"{count:,} stored files"


def judge_files(
    lost: int, scarce: int, incomplete: Sequence[str], unreachable: int = 0
) -> Iterator[Condition]:
    """`incomplete` has the names of the servers that lack files."""
    if lost:
        yield Condition(
            FILES_LOST,
            "",
            f"no server has a copy of {count_files(lost)}",
            f"to see what is affected, run grampus cluster check. {TO_BRING_BACK}",
        )
    if unreachable:
        yield Condition(
            FEW_COPIES,
            "",
            f"no server that responds has a copy of {count_files(unreachable)}",
            "start the servers that are down, and keep their data folders. To see what is"
            " affected, run grampus cluster check",
        )
    elif scarce:
        yield Condition(
            FEW_COPIES,
            "",
            f"too few servers have a copy of {count_files(scarce)}",
            "keep all servers running, start any that is down, and keep their data folders. Check"
            f" the disk space and the network of {', '.join(incomplete)} if this lasts",
            "warning",
        )
