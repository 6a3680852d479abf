"""Prepares a restored ledger for `grampus up`, and lets `grampus server start` use it instead."""

from __future__ import annotations

from pathlib import Path

import msgspec

from grampus.consensus.members import Members
from grampus.domain.cluster.member import Member
from grampus.errors import FolderError
from grampus.ledger.ledger import Ledger
from grampus.ledger.runs.commands import EndWorkerSession, encode_command
from grampus.storage import secret_file

#: Contains the name and address that `cluster restore` was given, until the folder's first start.
_FOUNDER = "founder.json"


def is_from_single_node(ledger_file: Path) -> bool:
    ledger = Ledger(ledger_file)
    try:
        return not Members.decode(ledger.members).servers
    finally:
        ledger.close()


def end_worker_sessions(ledger_file: Path, now: int) -> int:
    """Ends the sessions of the old workers, and returns how many tasks they were running.

    The worker of a single node has no lease, so its name and its tasks would wait forever."""
    ledger = Ledger(ledger_file)
    try:
        db = ledger.database
        running: int = db.value("SELECT count(*) FROM attempt WHERE ended IS NULL AND slots > 0")
        commands = [
            encode_command(EndWorkerSession(now, session, "its node was restored from a snapshot"))
            for (session,) in db.query("SELECT id FROM session WHERE ended IS NULL ORDER BY id")
        ]
        ledger.apply(ledger.applied_index + 1, ledger.applied_term, commands)
        return running
    finally:
        ledger.close()


def write_founder(folder: Path, me: Member) -> None:
    """Lets `grampus server start` create a cluster from this folder without `--init`."""
    secret_file.write(folder / _FOUNDER, msgspec.json.encode(me))


def read_founder(folder: Path) -> Member | None:
    """Returns what `write_founder` has stored, or None. Raises FolderError."""
    try:
        return msgspec.json.decode((folder / _FOUNDER).read_bytes(), type=Member)
    except FileNotFoundError:
        return None
    except (OSError, msgspec.DecodeError) as error:
        raise FolderError(f"{folder / _FOUNDER} cannot be read: {error}") from error


def forget_founder(folder: Path) -> None:
    (folder / _FOUNDER).unlink(missing_ok=True)
