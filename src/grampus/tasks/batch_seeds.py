"""Notices when an element's random numbers depend on code that the next elements won't repeat."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from grampus.tasks.seeds import Seeds


class BatchSeeds:
    def __init__(self) -> None:
        self._seeds = Seeds()
        #: The code that has changed a seeded generator in this turn, and how it left them all.
        self._changer = ""
        self._left: dict[str, object] = {}
        #: Such code, if its element went on to draw a number.
        self.subject = ""

    @contextmanager
    def observing(self, subject: str) -> Iterator[None]:
        self._note_draws()
        before = self._seeds.seeded_states()
        yield
        if (after := self._seeds.seeded_states()) != before:
            self._changer, self._left = subject, after

    def end_turn(self) -> None:
        self._note_draws()
        self._changer = ""

    def close(self) -> None:
        self._seeds.close()

    def _note_draws(self) -> None:
        if self._changer and self._seeds.seeded_states() != self._left:
            self.subject = self._changer
