"""Applies a command: its handler from `table.py`, and then the observers.

Rule: the order of all steps decides the revisions of events, so it never changes for a released
apply version.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import msgspec

from grampus.ledger.alerts.run_alerts import raise_alerts
from grampus.ledger.apply_versions import NEW_COMMANDS
from grampus.ledger.assets.commands import PostAssetEvent
from grampus.ledger.assets.handlers import observe_for_assets
from grampus.ledger.datasets.commands import ExpireTurns
from grampus.ledger.datasets.turns import pass_turns
from grampus.ledger.date_states.observe import record_succeeded_ticks, record_ticks_without_run
from grampus.ledger.dates.handlers import record_dates
from grampus.ledger.deadlines.observe import update_deadlines
from grampus.ledger.dispatch.table import CONTAINERS, HANDLERS
from grampus.ledger.experiments.handlers import note_interruptions
from grampus.ledger.keys.handlers import HANDLERS as KEY_HANDLERS
from grampus.ledger.links.commands import CloseLink, CloseLinks
from grampus.ledger.notes.handlers import mark_newest_note
from grampus.ledger.packages.commands import RefreshPackages
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import PauseSchedule
from grampus.ledger.topics.commands import SettleEvents

Observer = Callable[[RunTransaction, list[object]], None]

#: Each gets the events of the handler and of the observers above it. They can't wait for the end of
#: the log entry, because a later command can delete the run.
OBSERVERS: tuple[Observer, ...] = (
    mark_newest_note,
    note_interruptions,
    pass_turns,
    observe_for_assets,
    record_succeeded_ticks,
    record_dates,
    record_ticks_without_run,
    update_deadlines,
    raise_alerts,
)


def _observers_after(observer: Observer) -> tuple[Observer, ...]:
    return OBSERVERS[OBSERVERS.index(observer) + 1 :]


#: The exceptions. A handler that does the work of an observer continues the list after it.
_FEWER_OBSERVERS: dict[type, tuple[Observer, ...]] = {
    RefreshPackages: _observers_after(note_interruptions),
    ExpireTurns: _observers_after(pass_turns),
    PostAssetEvent: _observers_after(observe_for_assets),
    PauseSchedule: _observers_after(observe_for_assets),
    CloseLink: (),
    CloseLinks: (),
    SettleEvents: (),
}


def command_types(version: int) -> list[type[Any]]:
    """Returns the commands of an apply version, except those in `ledger/commands.py`."""
    kinds = KEY_HANDLERS | HANDLERS | CONTAINERS
    return [kind for kind in kinds if NEW_COMMANDS.get(kind.__struct_config__.tag, 0) <= version]


class Dispatcher:
    """Applies the commands of one apply version, except those for keys."""

    def __init__(self, version: int, decoder: msgspec.msgpack.Decoder[Any]) -> None:
        self.known = frozenset(command_types(version))
        self._decoder = decoder

    def apply(self, tx: RunTransaction, command: object) -> object:
        """Returns the answer to the command, which may be a `Refusal`."""
        if container := CONTAINERS.get(type(command)):
            return container(tx, command)
        return self.handle(tx, type(command), command)

    def handle(self, tx: RunTransaction, kind: type, command: object) -> object:
        events = tx.batch.events
        before = len(events)
        answer = HANDLERS[kind](tx, command)
        if len(events) > before:
            for observe in _FEWER_OBSERVERS.get(kind, OBSERVERS):
                observe(tx, events[before:])
        return answer

    def decode(self, data: bytes) -> Any:
        try:
            command = self._decoder.decode(data)
        except msgspec.MsgspecError:
            return None
        return command if type(command) in self.known else None
