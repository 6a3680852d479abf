"""Opens the ledger of a single node with checksums, and says what to do if its data is damaged."""

from __future__ import annotations

from contextlib import closing
from pathlib import Path

import msgspec

from grampus.clock import SystemClock
from grampus.config import Config
from grampus.ledger import versions
from grampus.ledger.commands import RaiseVersion, encode_command
from grampus.ledger.ledger import Ledger
from grampus.server.backups.advice import restore_advice
from grampus.server.repair.ledger_care import check_after_damage
from grampus.server.repair.migration import migrate_node
from grampus.storage.damage_notes import record_damage
from grampus.storage.data_folder import raise_format
from grampus.storage.sqlite.errors import Damaged, without_advice
from grampus.storage.sqlite.open_files import WalDeleted
from grampus.storage.wal.disk import Disk
from grampus.storage.wal.log import DurableLog
from grampus.storage.wal.record import Entry, HardState


def open_ledger(data: Path, path: Path) -> Ledger:
    """Opens or makes the ledger at `path`. That of an earlier release is migrated first."""
    migrate_node(data, Disk())
    if not path.exists():
        _begin_log(data / "log")
    ledger = Ledger(path, checksums=True)
    try:
        raise_format(data)
        check_after_damage(data, path, ledger)
    except BaseException:
        ledger.close()
        raise
    return ledger


def _begin_log(folder: Path) -> None:
    """Makes an empty log begin with the newest apply version. So it says under which rules it was
    written, and no earlier release will write to its ledger."""
    with closing(DurableLog.open(folder)) as durable_log:
        if not durable_log.last_index:
            command = encode_command(RaiseVersion(SystemClock().now(), versions.newest()))
            term = durable_log.hard_state.term + 1
            durable_log.append([Entry(1, term, msgspec.msgpack.encode([command]))], HardState(term))


def without_other_copy(config: Config, error: Damaged) -> Damaged:
    """Returns the error with which the only server stops."""
    record_damage(error.path or config.data / "log", is_repaired=False, data=config.data)
    if isinstance(error, WalDeleted):
        return Damaged(f"{error}: start the node again, and it recovers from its log", error.path)
    advice = f"No other server has a copy. Keep what is left of {config.data}, and"
    return Damaged(f"{without_advice(error)}. {advice} {restore_advice(config)}", error.path)
