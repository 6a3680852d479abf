"""Looks up the earlier results that a worker may reuse for an attempt."""

from __future__ import annotations

from contextlib import suppress
from typing import Any

import msgspec
from msgspec.structs import replace

from grampus.domain.cache.entries import MAX_KEY_PARTS, VARIES, CacheOffer
from grampus.domain.cache.keys import (
    definition_of,
    first_difference,
    key_of,
    key_parts,
    referenced_values,
    requirement_parts,
)
from grampus.domain.datasets.formats import cache_key_of_view
from grampus.domain.flow.elements import ITEM_INPUT, PARAM_INPUT
from grampus.domain.graph import references_of
from grampus.domain.large_params import MARK, read_placeholder
from grampus.domain.scalars.duration import format_duration
from grampus.domain.templates.covered import TICK_COVERED
from grampus.domain.templates.template import tick_scope
from grampus.domain.workflow import Task
from grampus.errors import InvalidInput
from grampus.ledger.cache.queries import (
    is_kept,
    read_columns,
    read_entries,
    read_last_key,
    why_fresh,
)
from grampus.protocol import Invocation
from grampus.storage.sqlite import Database

#: The entries of an offer take at most this much of an assignment.
_MAX_OFFER_BYTES = 96 * 1024


def make_offer(
    db: Database, invocation: Invocation, is_trial: bool, salt: bytes, now: int
) -> CacheOffer:
    """The key comes from the invocation itself, so it covers whatever the worker is sent."""
    task = msgspec.json.decode(invocation.spec, type=Task)
    offer = CacheOffer(key_parts(_given(task, invocation), salt), salt, task.cache is not True)
    if reason := why_fresh(db, invocation.run):
        return replace(offer, reason=reason)
    entries = read_entries(db, invocation.workflow, key_of(offer.key), is_trial, now)
    if not entries:
        last = read_last_key(db, invocation.workflow, invocation.task, is_trial)
        reason = first_difference(last, offer.key) if last else "it had no cached result"
        return replace(offer, reason=reason)
    if any(each.record == VARIES for each in entries):
        reason = "equal calls returned different results. To cache them, pass each its own seed"
        return replace(offer, reason=reason)
    # Otherwise, how many samples `simulate.map([100] * 3)` draws would depend on the free slots.
    entries = [each for each in entries if each.run != invocation.run]
    if not entries:
        return replace(offer, reason="it had no cached result from another run")
    if offer.expires:
        entries = [each for each in entries if 0 <= each.age < task.cache]
    if not entries:
        reason = f"its cached result was older than {format_duration(task.cache)}"
        return replace(offer, reason=reason)
    entries = [each for each in entries if is_kept(db, each.result)]
    if not entries:
        return replace(offer, reason="its cached result is no longer kept")
    entries = [replace(each, columns=read_columns(db, each.result)) for each in entries]
    while len(msgspec.msgpack.encode(entries)) > _MAX_OFFER_BYTES:
        entries.pop()
    reason = "" if entries else "its metrics and warnings are too large to cache"
    return replace(offer, entries=tuple(entries), reason=reason)


def _given(task: Task, invocation: Invocation) -> dict[str, object]:
    """Returns what the attempt is given, by the names that explanations use."""
    tick: dict[str, Any] = {"": (invocation.tick, invocation.tick_start, invocation.tz)}
    with suppress(InvalidInput):  # Without the time zone, the whole tick counts.
        fields = tick_scope(invocation.tick, invocation.tz, invocation.tick_start)
        tick |= {name: value for name, value in fields.items() if type(value) in (str, int)}
    run = {"id": invocation.run, "workflow": invocation.workflow, "version": invocation.version}
    params = msgspec.json.decode(invocation.params, type=dict[str, msgspec.Raw])
    given: dict[str, object] = {"its definition": definition_of(task)}
    given |= referenced_values(task, {"params": params, "tick": tick, "run": run})
    if invocation.tick_covered is not None and TICK_COVERED in references_of(task).newer:
        given[TICK_COVERED] = invocation.tick_covered
    inputs = invocation.inputs
    if MARK in invocation.params:  # A large param counts by its placeholder, if the task uses it.
        shown = msgspec.json.decode(invocation.params).items()
        large = {name + PARAM_INPUT: read_placeholder(value) for name, value in shown}
        inputs = {name: value for name, value in inputs.items() if not large.get(name)}
    if task.dynamic:
        given["its arguments"] = inputs
    else:
        for name, value in inputs.items():
            if name.endswith(PARAM_INPUT):
                given[f"the argument {name.removesuffix(PARAM_INPUT)}"] = value
            else:
                given["its item" if name == ITEM_INPUT else f"the result of {name}"] = value
    archives = invocation.files | invocation.member_files
    given |= {f"the files of {name}": hash for name, hash in archives.items()}
    given |= {f"the state of {name}": state for name, state in invocation.states.items()}
    for each in invocation.datasets:
        given[f"the dataset {each.dataset}"] = cache_key_of_view(each)
    given |= invocation.secrets
    if invocation.outlined:
        given["the use of its result in `when` or `map`"] = True
    return given | requirement_parts(task, room=MAX_KEY_PARTS - 1 - len(given))
