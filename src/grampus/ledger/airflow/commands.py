"""The commands for Airflow DAGs."""

from __future__ import annotations

from grampus.domain.airflow.requests import Declare, HandOver
from grampus.domain.airflow.run_names import RunName
from grampus.ledger.commands import Command
from grampus.ledger.runs.commands import SubmitRun
from grampus.ledger.windows.commands import WithWindows


class DeclareEnding(Command, frozen=True, tag="declare-ending"):
    """Records what the report of a live attempt will mean, beyond success or failure."""

    at: int
    run: str
    #: The name of a task or element.
    task: str
    attempt: int
    ending: Declare


class HandOverTry(Command, frozen=True, tag="hand-over-try"):
    """Records how a try continues after its live attempt."""

    at: int
    run: str
    task: str
    attempt: int
    #: Its state is in `sealed` instead, encrypted with the vault's `key`.
    hand_over: HandOver
    key: str = ""
    sealed: bytes = b""


class StartDagRun(Command, frozen=True, tag="start-dag-run"):
    """Applies `command` and returns its answer, unless the DAG has a run with this name."""

    at: int
    command: SubmitRun | WithWindows
    name: RunName
    #: The run with this name that the new one may replace, or "".
    resets: str = ""

    @property
    def submit(self) -> SubmitRun:
        inner = self.command.command if isinstance(self.command, WithWindows) else self.command
        assert isinstance(inner, SubmitRun)
        return inner


class TakeOverSchedule(Command, frozen=True, tag="take-over-schedule"):
    """Resumes the schedule of a DAG after Airflow's last run. Answer: "active", or "known" if
    nothing has changed."""

    at: int
    workflow: str
    version: int
    #: The tick and the params of that run; None before the schedule's first tick.
    last: int | None
    params: bytes
    next_tick: int | None
    #: A user has named the run. Otherwise only a schedule that was never resumed is changed.
    is_given: bool
