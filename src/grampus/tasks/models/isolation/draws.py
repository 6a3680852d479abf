"""Lets a model draw random numbers as if it ran in its caller's process.

A call takes the states of the caller's generators along, and brings back those that have changed.
Calls that overlap would all draw the same numbers from one state. Their order is random anyway, so
they get fresh seeds instead. A model that draws nothing never changes the caller's generators.
"""

from __future__ import annotations

import os
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from typing import NamedTuple

from grampus.tasks.models.isolation.generators import GENERATORS, States, read_states


class Loan(NamedTuple):
    #: The caller's states, or None if the model takes fresh seeds.
    given: States | None
    #: Gets the states that the model has changed.
    changed: States


class _Lender:
    """The caller's side, for all of its models."""

    def __init__(self) -> None:
        self.forget_calls()

    def forget_calls(self) -> None:
        self._lock = threading.Lock()
        self._calls = 0
        self._have_overlapped = False

    @contextmanager
    def lend(self) -> Iterator[Loan]:
        with self._lock:
            self._have_overlapped = self._calls > 0
            loan = Loan(None if self._have_overlapped else read_states(), {})
            self._calls += 1
        try:
            yield loan
        finally:
            with self._lock:
                self._calls -= 1
                self._take_back(loan)

    def _take_back(self, loan: Loan) -> None:
        for name, state in loan.changed.items():
            generator = GENERATORS[name]
            if loan.given and not self._have_overlapped and generator.read() == loan.given[name]:
                generator.write(state)
            else:  # Another thread has drawn too, so either state would repeat numbers.
                generator.reseed()


LENDER = _Lender()
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=LENDER.forget_calls)


class Borrower:
    """The model's side."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._calls = 0

    @contextmanager
    def borrow(self, loan: Loan) -> Iterator[None]:
        with self._lock:
            if not self._calls:
                for name, generator in GENERATORS.items():
                    if loan.given is None:
                        generator.reseed()
                    else:
                        generator.write(loan.given[name])
            before = read_states()
            self._calls += 1
        try:
            yield
        finally:
            with self._lock:
                self._calls -= 1
                for name, state in read_states().items():
                    if state != before[name]:
                        loan.changed[name] = state
