"""Repeats a piece of work on its own thread."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager

from tests.soak.cluster.lifetime.journal import Journal


class Job:
    def __init__(
        self, journal: Journal, name: str, work: Callable[[], object], pause_s: float
    ) -> None:
        self._journal, self.name, self._work, self._pause_s = journal, name, work, pause_s
        self.turn, self._over = threading.RLock(), threading.Event()

    def start(self) -> None:
        threading.Thread(target=self._repeat, daemon=True).start()

    def stop(self) -> None:
        """Waits for the current round."""
        with self.turn:
            self._over.set()

    def run_once(self) -> None:
        with self.turn, self._journal.checking(self.name):
            if not self._over.is_set():
                self._work()
                self._journal.count(self.name)

    def _repeat(self) -> None:
        while not self._over.is_set():
            self.run_once()
            self._over.wait(self._pause_s)


@contextmanager
def paused(*jobs: Job) -> Iterator[None]:
    with ExitStack() as stack:
        for job in jobs:
            stack.enter_context(job.turn)
        yield
