"""Logs when a server's event loop is blocked, and by what. Raft's heartbeats wait meanwhile."""

from __future__ import annotations

import asyncio
import gc
import logging
import math
import sys
import threading
import traceback
from contextlib import suppress
from time import monotonic, thread_time
from types import FrameType

log = logging.getLogger("grampus.server")

#: Seconds from which a block is logged, and between two probes of the loop.
LONG_S, _INTERVAL_S = 0.1, 0.05
#: A block that is too short for an election is logged only once in this time for each cause.
_ELECTION_S, _REPEAT_S = 0.4, 60.0


class LoopBlocks:
    """A thread that probes the running loop, from its construction until `stop`."""

    def __init__(self) -> None:
        self._loop, self._loop_thread = asyncio.get_running_loop(), threading.get_ident()
        self._stopped, self._answered = threading.Event(), threading.Event()
        #: The time of the loop's last answer, and its processor time then.
        self._answered_at, self._used_s = monotonic(), thread_time()
        #: By cause. Causes name only code, so there is a limited number of them.
        self._logged_at: dict[str, float] = {}
        #: When the last garbage collection began, and the seconds that all of them have taken.
        self._collecting_since, self._collected_s = monotonic(), 0.0
        threading.Thread(target=self._run, name="grampus-loop-blocks", daemon=True).start()

    def stop(self) -> None:
        self._stopped.set()

    def _answer(self) -> None:
        self._answered_at, self._used_s = monotonic(), thread_time()
        self._answered.set()

    def _on_collection(self, phase: str, details: object) -> None:
        if phase == "start":
            self._collecting_since = monotonic()
        else:
            self._collected_s += monotonic() - self._collecting_since

    def _run(self) -> None:
        gc.callbacks.append(self._on_collection)
        with suppress(RuntimeError):  # The loop is closed.
            while not self._stopped.is_set():
                self._probe()
        gc.callbacks.remove(self._on_collection)

    def _probe(self) -> None:
        # Counted from when the probe is due, because a block may hold up this thread too.
        due, used_before = self._answered_at + _INTERVAL_S, self._used_s
        collected_before = self._collected_s
        self._stopped.wait(_INTERVAL_S)
        self._answered.clear()
        self._loop.call_soon_threadsafe(self._answer)
        cause = ""
        while not self._answered.wait(LONG_S / 2):
            if self._stopped.is_set():
                return
            cause = cause or describe_work(sys._current_frames().get(self._loop_thread))
        took = self._answered_at - due
        if self._collected_s - collected_before > took / 2:
            cause = "Python's garbage collector"  # No stack shows it.
        is_repeat = self._answered_at - self._logged_at.get(cause, -math.inf) < _REPEAT_S
        if took >= (_ELECTION_S if is_repeat else LONG_S):
            self._logged_at[cause] = self._answered_at
            log.info(
                "the event loop was held up for %.2f s, with %.2f s of processor time%s",
                took,
                self._used_s - used_before,
                cause and f", in {cause}",
            )


def describe_work(innermost: FrameType | None) -> str:
    """Names the route or command on a stack, and its innermost function of Grampus. It shows no
    values, because an address may contain a secret."""
    place = ""
    for frame, _ in traceback.walk_stack(innermost) if innermost else ():
        module, names = frame.f_globals.get("__name__", ""), frame.f_code.co_varnames
        if module == "asyncio.runners":
            break  # What is further out has only started the loop.
        if module.startswith("grampus."):
            place = place or f"{module}.{frame.f_code.co_qualname}"
        if "scope" in names and isinstance(scope := frame.f_locals.get("scope"), dict):
            if path := getattr(scope.get("route"), "path", ""):
                return f"{scope.get('method')} {path}" + (place and f" ({place})")
        elif module.startswith("grampus.ledger.") and (command := frame.f_locals.get("command")):
            return f"the command {type(command).__name__} ({place})"
    return place
