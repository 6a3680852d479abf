"""Offers the recorded calls of a dynamic run to its rerun, and matches the new calls with them.

An offer points to the earlier call instead of holding its result. If that is gone by the time the
function asks for it, the rerun stops rather than repeating the call.
"""

from __future__ import annotations

import hashlib
from collections.abc import Sequence
from functools import cache
from typing import NamedTuple

import msgspec

from grampus.domain.flow.calls import DRIVER, MAX_CALLS, NOW, TIMER, NewCall
from grampus.domain.flow.elements import element_index, element_name, partial_index, task_index
from grampus.domain.reason_codes import ReasonCode
from grampus.domain.reruns.plan import Plan
from grampus.domain.reruns.selection import Selection
from grampus.domain.run import TaskState
from grampus.ledger.runs.apply.calls.open_maps import OpenMaps
from grampus.ledger.runs.apply.datasets.handing_on import copy_left
from grampus.ledger.runs.apply.reruns.checkpoints import inherit_from_call
from grampus.ledger.runs.apply.reruns.planning import Rerun, read_history
from grampus.ledger.runs.apply.reruns.reused_tasks import copy_output
from grampus.ledger.runs.apply.rows.rerun_rows import (
    advise_selecting,
    link_child,
    read_children,
)
from grampus.ledger.runs.apply.rows.run_rows import read_run
from grampus.ledger.runs.apply.rows.warning_rows import copy_warnings
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import Refusal
from grampus.storage.sqlite import Database

_COLUMNS = "position, task, arguments, action, source, idx, name, state, ended"
#: The action of an offer whose call runs again, from its checkpoints.
_RESUME = "resume"


class Offer(NamedTuple):
    """A row of `rerun_offer`."""

    position: int
    task: str
    arguments: str
    action: str
    source: str
    element: int | None
    name: str
    state: str
    ended: int | None


def _digest(db: Database, run: str, data: bytes, blob: str | None, inputs: Sequence[int]) -> str:
    """Identifies arguments across runs. The numbers of calls shift when the code changes, so a
    result that is passed by reference counts by its content."""
    found = hashlib.sha256(msgspec.msgpack.encode((data, blob)))
    for number in inputs:
        value = db.one(
            "SELECT o.data, o.blob FROM call c JOIN output o ON o.run = c.run AND o.task = c.idx"
            " WHERE c.run = ? AND c.number = ?",
            (run, number),
        )
        found.update(msgspec.msgpack.encode(value))
    return found.hexdigest()[:32]


def offer_calls(db: Database, run: str, rerun: Rerun, plan: Plan) -> None:
    """Carries out the plan for a dynamic run, before the run starts."""
    source, heads = rerun.source, rerun.selection.heads()
    if rerun.graph.label(DRIVER) in heads:
        return
    offers = []
    sql = "SELECT data, blob, inputs, ended FROM call WHERE run = ? AND number = ?"
    calls = read_history(db, source).calls
    for number, (call, step) in enumerate(zip(calls, plan.steps, strict=True)):
        data, blob, inputs, ended = db.one(sql, (source, number))
        digest = _digest(db, source, data, blob, msgspec.json.decode(inputs))
        action = _RESUME if step.resumes else step.action
        offers.append(
            Offer(0, call.task, digest, action, source, call.element, call.name, call.state, ended)
        )
    offers += inherited_offers(db, rerun)
    db.executemany(
        f"INSERT INTO rerun_offer (run, {_COLUMNS}) VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?)",
        [(run, *offer._replace(position=position)) for position, offer in enumerate(offers)],
    )


def inherited_offers(db: Database, rerun: Rerun) -> list[Offer]:
    """If the earlier run was itself a rerun that failed, the calls that it didn't reach are still
    finished. They are downstream, though, if the selection goes back to a call that succeeded."""
    source, heads = rerun.source, set(rerun.selection.heads())
    rows = db.query(
        f"SELECT {_COLUMNS} FROM rerun_offer WHERE run = ?1 AND taken IS NULL"
        " AND (SELECT state FROM run WHERE id = ?1) != 'SUCCEEDED' ORDER BY position",
        (source,),
    )
    offers = [Offer(*row) for row in rows]
    if not offers or rerun.graph.label(DRIVER) in heads:
        return []
    for call in read_history(db, source).calls:
        if call.state == TaskState.SUCCEEDED and heads & {call.name, call.task}:
            return []
    # The run that made these calls knows which of them followed the selected ones.
    again = set[tuple[str, str]]()
    for origin in sorted({offer.source for offer in offers if offer.task in heads}):
        if db.one("SELECT 1 FROM run WHERE id = ?", (origin,)) is not None:
            calls = read_history(db, origin).calls
            cut = min((call.end_order for call in calls if call.task in heads), default=-1)
            again |= {(origin, call.name) for call in calls if call.made_after > cut}
    return [
        offer._replace(action="run")
        if offer.task in heads or (offer.source, offer.name) in again
        else offer
        for offer in offers
    ]


class Offers:
    """The offers of one rerun, within one command."""

    def __init__(self, tx: RunTransaction, run: str, selection: Selection) -> None:
        self._tx, self._db, self._run, self._selection = tx, tx.db, run, selection
        self._taken: dict[int, Offer] = {}

    @classmethod
    def of(cls, tx: RunTransaction, run: str) -> Offers | None:
        """Returns None unless `run` is a rerun."""
        sql = "SELECT selection FROM rerun WHERE run = ?"
        text = tx.db.value(sql, (run,))
        return None if text is None else cls(tx, run, Selection.parse(text))

    def match(self, first: int, calls: Sequence[NewCall]) -> Refusal | None:
        """Assigns offers to the calls from the number `first` on. A refusal changes nothing."""
        unmatched, cut = [], self._end_of_selected()
        for number, new in enumerate(calls, first):
            digest = _digest(self._db, self._run, new.data, new.blob, new.inputs)
            if offer := self._first("call", "arguments = ? AND task = ?", digest, new.call.task):
                if offer.action in ("reuse", _RESUME) and new.call.made_after > cut:
                    offer = offer._replace(action="run")
                self._take(number, offer)
                if offer.action == "reuse" and not self._is_stored(offer):
                    return self._refuse(new, offer, "its result is no longer stored")
            elif new.call.task not in (NOW, TIMER):
                unmatched.append((number, new, digest))
        # These may read many offers, and the calls of one batch mostly ask the same.
        is_downstream, find_dropped = cache(self._is_downstream), cache(self._find_dropped)
        for number, new, digest in unmatched:
            offer = self._first("task", "task = ?", new.call.task)
            if offer is not None and offer.action != "reuse":
                self._take(number, offer._replace(action="run"))
            elif self._selection.has(new.call.task) or new.call.made_after > cut:
                continue
            elif is_downstream(new.call.made_after):
                continue
            elif offer is not None:
                return self._refuse(new, offer, "its arguments differ")
            elif offer := find_dropped(digest):
                return self._refuse(new, offer, "it may be the same task with another name")
        return None

    def _end_of_selected(self) -> int:
        """Returns the position of the first outcome of a selected task. It may be a new task, whose
        downstream calls the plan couldn't know."""
        row = read_run(self._tx, self._run)
        assert row is not None
        index = self._tx.graph(row.workflow, row.version).index
        ends = (
            self._db.value(
                "SELECT end_order FROM call WHERE run = ? AND idx = ?",
                (self._run, element_index(index[name], 0)),
            )
            for name in self._selection.names
            if name in index
        )
        return min((end for end in ends if end is not None), default=MAX_CALLS + 1)

    def _first(self, index: str, condition: str, *values: str) -> Offer | None:
        row = self._db.one(
            f"SELECT {_COLUMNS} FROM rerun_offer INDEXED BY rerun_offer_by_{index}"
            f" WHERE run = ? AND taken IS NULL AND {condition} ORDER BY position LIMIT 1",
            (self._run, *values),
        )
        return None if row is None else Offer(*row)

    def _find_dropped(self, digest: str) -> Offer | None:
        return self._first("call", "arguments = ? AND action = 'drop'", digest)

    def _take(self, number: int, offer: Offer) -> None:
        self._taken[number] = offer
        sql = "UPDATE rerun_offer SET taken = ? WHERE run = ? AND position = ?"
        self._db.execute(sql, (number, self._run, offer.position))

    def _is_stored(self, offer: Offer) -> bool:
        sql = "SELECT state FROM element WHERE run = ? AND idx = ?"
        return (
            offer.element is None
            or self._db.value(sql, (offer.source, offer.element)) == offer.state
        )

    def _is_downstream(self, made_after: int) -> bool:
        """Returns True if the function had seen the end of a call that was meant to run again."""
        rerunning = self._db.one(
            "SELECT 1 FROM rerun_offer o INDEXED BY rerun_offer_rerunning"
            " CROSS JOIN call c ON c.run = o.run AND c.number = o.taken"
            " WHERE o.run = ? AND o.taken IS NOT NULL AND o.action != 'reuse' AND o.idx IS NOT NULL"
            " AND o.state != 'CANCELLED' AND c.end_order < ? LIMIT 1",
            (self._run, made_after),
        )
        return rerunning is not None

    def _refuse(self, new: NewCall, offer: Offer, reason: str) -> Refusal:
        sql = "UPDATE rerun_offer SET taken = NULL WHERE run = ? AND position = ?"
        self._db.executemany(sql, [(self._run, each.position) for each in self._taken.values()])
        call = new.call
        text = (
            f"the rerun stopped before {call.task}({call.preview}) at {call.line}, because it would"
            f" repeat {offer.name} of run {offer.source}: {reason}"
        )
        return Refusal("conflict", f"{text}. {advise_selecting(self._tx, self._run, call.task)}")

    def reuse(self, maps: OpenMaps, at: int, number: int, element: int | None) -> bool:
        """Ends a new call as its offer did. Returns False if the call has to run."""
        offer, tx, run = self._taken.get(number), self._tx, self._run
        if offer is None or offer.action not in ("reuse", "continue", _RESUME):
            return False
        if element is None or offer.element is None:
            maps.record_outcome(number)
            sql = "UPDATE call SET ended = ? WHERE run = ? AND number = ?"
            self._db.execute(sql, (offer.ended, run, number))  # This is the value of `now()`.
            return True
        earlier, continues = (offer.source, offer.element), offer.action == "continue"
        if offer.action == _RESUME:
            inherit_from_call(tx, at, earlier, (run, element), element_name(offer.task, element))
            return False
        for child in read_children(self._db, *earlier).values():
            inside = self._selection.inside(offer.name) if continues else None
            link_child(self._db, run, element, child, inside)
        if continues:
            return False
        copy_output(tx, earlier, run, element)
        copy_left(tx, earlier, run, element)
        copy_output(tx, (offer.source, partial_index(offer.element)), run, partial_index(element))
        self._db.execute(
            "INSERT INTO outcome (run, task, attempt, files, hash) SELECT ?, ?, 0, o.files, o.hash"
            " FROM element e JOIN outcome o ON o.run = e.run AND o.task = e.idx"
            " AND o.attempt = e.attempt WHERE e.run = ? AND e.idx = ? AND o.hash IS NOT NULL",
            (run, element, *earlier),
        )
        copy_warnings(tx, (offer.source, task_index(offer.element)), run, task_index(element))
        reason = ReasonCode.REUSED.text(offer.source)
        if offer.state != TaskState.SUCCEEDED:  # The function may look at the text of the failure.
            reason = self._db.value("SELECT reason FROM element WHERE run = ? AND idx = ?", earlier)
        maps.add_ended_element(element, TaskState(offer.state), reason)
        return True
