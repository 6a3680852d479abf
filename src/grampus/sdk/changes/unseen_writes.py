"""Names the state that a task may change although its source doesn't show that.

Its attempt compares that state before and after the call, if a later task uses it too.
"""

from __future__ import annotations

from collections.abc import Iterator

from grampus.domain.values.later_use import CONTEXT, EACH, ENTRIES, GLOBAL, LaterUse
from grampus.sdk.changes.footprint import Footprint, Variable
from grampus.sdk.changes.source import known_steps
from grampus.tasks.changes.objects import follow, is_memoized, is_plain_data, is_record

_SETS_CONTEXT = {"decimal.getcontext", "decimal.setcontext", "decimal.localcontext"}


class UnseenWrites:
    """What one task may change, and what it needs unchanged."""

    def __init__(self, name: str, footprint: Footprint) -> None:
        self._name = name
        self._reads = [
            each
            for each in footprint.reads
            if (is_memoized(each.value) or is_plain_data(each.value))
            and not any(map(each.overlaps, footprint.writes))
        ]
        calls = {call.name for call in footprint.library_calls}
        self._sets_context = not calls.isdisjoint(_SETS_CONTEXT)
        self._uses_context = "decimal.Decimal" in calls and not self._sets_context
        owners = [each._replace(steps=each.steps[:-1]) for each in footprint.methods]
        #: The ids of the objects whose methods or properties it may call.
        self._active = {id(each.value) for each in owners + footprint.reads if _is_object(each)}
        #: The public attributes that it reads without letting their object load anything.
        self._fields = [
            each
            for each in footprint.reads
            if id(each.value) not in self._active and _is_object(each._replace(steps=()))
            if str(each.steps[0])[:1] != "_" and not any(map(each.overlaps, footprint.writes))
        ]
        self.may_write = self._sets_context or any(not each.steps for each in self._reads)
        self.may_write |= bool(self._active)

    def uses_by(self, later: UnseenWrites) -> Iterator[LaterUse]:
        """Yields what this task has to check because of a later one."""
        if later is self or not self.may_write:
            return
        for held in self._reads:
            for read in () if held.steps else later._reads:
                if held.value is not read.value:
                    continue
                is_cached = is_memoized(held.value)
                what = f"the cached result of `{held.name}()`" if is_cached else f"`{held.name}`"
                text = self._describe(what, later, "Change a copy, and pass that on")
                path = GLOBAL, str(held.namespace.get("__name__")), held.name, ENTRIES
                # Only code that has all of a value can fill it as its cache.
                is_certain = all(each.steps for each in later._reads if each.value is held.value)
                yield LaterUse(path, () if is_cached else known_steps(read.steps), text, is_certain)
        for read in (each for each in later._fields if id(each.value) in self._active):
            text = self._describe(f"`{read.name}.{read.steps[0]}`", later, "Return the value")
            field = GLOBAL, str(read.namespace.get("__name__")), read.name, EACH, ENTRIES
            yield LaterUse(field, known_steps(read.steps), f"{text}, and pass that on")
        if self._sets_context and later._uses_context:
            cure = "Set it at the top of the module, or use `localcontext()`"
            text = self._describe("the `decimal` context", later, cure)
            yield LaterUse((GLOBAL, "decimal", "getcontext", CONTEXT), (), text, False)

    def _describe(self, what: str, later: UnseenWrites, cure: str) -> str:
        change = f"{self._name} changes {what} and {later._name} uses it"
        return f"{change}, but tasks don't share variables. {cure}"


def _is_object(variable: Variable) -> bool:
    """Returns True if the steps lead to a record, or through code of one."""
    kind: type = type(follow(variable.value, variable.steps))
    return is_record(kind)
