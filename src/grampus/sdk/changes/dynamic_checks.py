"""Looks for lost changes while the function of a dynamic workflow runs."""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from itertools import chain
from pathlib import Path
from typing import Any

from grampus.domain.values.later_use import (
    CALLER,
    DIFFERS,
    OTHER_ELEMENT,
    THOROUGH_CALLS,
    LaterUse,
    decode_uses,
    encode_uses,
    uses_for_call,
)
from grampus.sdk.changes.live_arguments import Held, held_by_frames, uses_of
from grampus.sdk.changes.shared_state import SharedState
from grampus.tasks.changes.arguments import by_name, watch
from grampus.tasks.changes.checks import OncePerTopic
from grampus.tasks.changes.objects import SCALARS, best_effort
from grampus.tasks.changes.paths import check_folders, checking_joins

#: The CPU time for analyzing the later calls of a line: at first, and what each call adds.
_SECONDS, _SECONDS_PER_CALL = 1.0, 0.0002


class DynamicChecks:
    def __init__(
        self,
        function: object,
        root: Path,
        by_caller: bytes,
        warn: Callable[[str], object],
    ) -> None:
        """`root` has the workflow's files. `by_caller` are the later uses of its params."""
        self._function = function
        self._state = SharedState(function, root, self.refuse, is_dynamic=True)
        self._by_caller, self._warn_once = decode_uses(by_caller), OncePerTopic(warn)
        self._stop: Callable[[str], object] | None = None
        self._held: list[Held] = []
        self._calls = Counter[object]()
        self._seconds_left = _SECONDS

    def refuse(self, text: str, topic: object = None) -> None:
        if self._stop is not None:
            self._stop(DIFFERS + text)
        self._warn_once(text, topic or text)

    @contextmanager
    def watching(self, params: Mapping[str, Any], stop: Callable[[str], object]) -> Iterator[None]:
        """Checks the block that calls the function. `stop` fails the run."""
        self._stop = stop
        uses = [LaterUse(use.path, use.part, CALLER) for use in self._by_caller if use.is_certain]
        self._held = [Held(params, u.path + u.part, CALLER, u.is_certain) for u in self._by_caller]
        watched = watch(uses, params, self._function)
        try:
            with checking_joins(self.refuse, with_os_path=False):
                yield
        finally:
            self._state.close()
        for each in watched:
            if text := each.describe_change(None):
                self.refuse(text, each.use.path[:1])

    def on_mapped(self, results: Sequence[object]) -> None:
        check_folders(results[:THOROUGH_CALLS], self.refuse)

    def later_uses(
        self,
        function: Callable[..., Any],
        options: Mapping[str, Any],
        given: tuple[Sequence[Any], Mapping[str, Any]],
        line: str,
        next_given: object,
        is_workflow: bool,
    ) -> bytes:
        """Returns `NewCall.later_uses`. In a `map`, the next element gets `next_given`."""
        args, kwargs = given
        options = {**options, "map": None} if next_given else options
        shared = self._state.on_call(function, options, line, is_workflow=is_workflow)
        if SCALARS.issuperset(map(type, (*args, *kwargs.values()))):
            return encode_uses(shared) if shared else b""
        number = self._calls[function, line]
        self._calls[function, line] += 1
        self._seconds_left += _SECONDS_PER_CALL
        if number >= THOROUGH_CALLS and self._seconds_left < 0:
            return encode_uses(shared)
        began, uses = time.thread_time(), encode_uses(shared)
        held = chain([Held(next_given, (), OTHER_ELEMENT)], held_by_frames(), self._held)
        with best_effort:
            uses = encode_uses([*shared, *uses_of(by_name(function, args, kwargs), held)])
        if number >= THOROUGH_CALLS:
            self._seconds_left -= time.thread_time() - began
        return uses_for_call(uses, number)
