"""Counts runs and attempts that end, for `/metrics`.

Each server counts the events that it applies itself, since its start. So any server can be queried,
and a count costs no query of the ledger. The ledger does not have these numbers, because old runs
are deleted.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import Counter
from collections.abc import Iterable, Sequence

from grampus.domain.run import RunState
from grampus.domain.schedules.schedule_names import workflow_of
from grampus.ledger.runs.events import (
    AttemptFinished,
    RunFinished,
    RunStarted,
    RunSubmitted,
    TickDone,
)
from grampus.ledger.runs.queries.measures import MAX_NAMED_WORKFLOWS, Measures

#: Upper limits of the histogram buckets for durations of runs, in seconds: from 1 s to 12 hours.
LIMITS_S = (1, 5, 15, 60, 300, 900, 3_600, 14_400, 43_200)
_LIMITS_MS = [limit * 1_000 for limit in LIMITS_S]
#: The name that stands for all workflows beyond the limit, and for runs that were deleted
#: immediately.
OTHER = "other"
#: Stands for the workflow of every trial. Trials are not counted, because a user watches them.
_TRIAL = "."
#: Maximum numbers of started runs that are remembered, and of ended runs whose workflow is not
#: known yet. The start of further runs is read from the ledger; further ended runs count as OTHER.
MAX_STARTED, MAX_UNKNOWN = 100_000, 10_000
#: Maximum numbers of groups of workers with metrics of their own, and of worker sessions whose
#: group is not known yet. Attempts of further ones count as OTHER.
MAX_GROUPS, MAX_SESSIONS = 500, 10_000
#: The outcomes of ticks that are counted.
SKIPPED_OUTCOMES = ("skipped", "missed")


class Durations:
    """A histogram of the durations of runs."""

    def __init__(self) -> None:
        #: Number of runs in each bucket. The last bucket has no upper limit.
        self.buckets = [0] * (len(LIMITS_S) + 1)
        self.total_ms = 0

    def add(self, ms: int) -> None:
        self.buckets[bisect_left(_LIMITS_MS, ms)] += 1
        self.total_ms += ms


class RunCounts:
    """Counts of ended runs and attempts. The node subscribes `on_commit` to its replica."""

    def __init__(self) -> None:
        #: Workflow and start, in wall ms, of runs that have started and not ended.
        self._started: dict[str, tuple[str, int | None]] = {}
        #: Ends of runs whose start this server has not seen, by revision: a run began before this
        #: server did, or ended without a start.
        self._unknown: dict[int, RunFinished] = {}
        #: Number of attempts by worker session and state that ended since the last call of
        #: `answer`.
        self._sessions: dict[int, Counter[str]] = {}
        self._groups: set[str] = set()
        #: Number of all other ended attempts, by group of workers and state.
        self.attempts: Counter[tuple[str, str]] = Counter()
        #: Workflows with metrics of their own. When the limit is reached, deleted ones are removed.
        self._named: dict[str, None] = {}
        #: Number of ended runs, by workflow and state.
        self.finished: Counter[tuple[str, str]] = Counter()
        #: Durations of runs that succeeded, by workflow.
        self.durations: dict[str, Durations] = {}
        #: Number of ticks without a run, by workflow and outcome.
        self.skipped_ticks: Counter[tuple[str, str]] = Counter()

    def on_commit(self, index: int, events: Sequence[object]) -> None:
        """Counts the events of a log entry. It runs for each commit, and ignores most events."""
        for event in events:
            kind = type(event)
            if kind is AttemptFinished:
                if event.not_yet is not True:  # type: ignore[attr-defined]
                    self._on_attempt(event)  # type: ignore[arg-type]
            elif kind is RunStarted or kind is RunSubmitted:
                self._on_started(event)  # type: ignore[arg-type]
            elif kind is RunFinished:
                self._on_finished(event)  # type: ignore[arg-type]
            elif kind is TickDone:
                self._on_tick(event)  # type: ignore[arg-type]

    def _on_tick(self, event: TickDone) -> None:
        workflow = workflow_of(event.workflow)
        if event.outcome in SKIPPED_OUTCOMES and "." not in workflow:
            self.skipped_ticks[self._name(workflow), event.outcome] += event.count

    def _on_attempt(self, event: AttemptFinished) -> None:
        if event.session in self._sessions or len(self._sessions) < MAX_SESSIONS:
            if event.session not in self._sessions:
                self._sessions[event.session] = Counter()
            self._sessions[event.session][event.state] += 1
        else:
            self.attempts[OTHER, event.state] += 1

    def _on_started(self, event: RunStarted | RunSubmitted) -> None:
        if isinstance(event, RunSubmitted):
            if event.trial is True:
                self._started[event.run] = (_TRIAL, None)
        elif self._started.get(event.run) != (_TRIAL, None) and len(self._started) < MAX_STARTED:
            self._started[event.run] = (event.workflow, event.at)

    def _on_finished(self, event: RunFinished) -> None:
        known = self._started.pop(event.run, None)
        if known is None and len(self._unknown) < MAX_UNKNOWN:
            self._unknown[event.revision] = event
        else:
            self._count(event, *(known or (OTHER, None)))

    def _count(self, event: RunFinished, workflow: str, started: int | None) -> None:
        if "." in workflow:
            return  # a trial, or a workflow of Grampus itself
        workflow = self._name(workflow)
        self.finished[workflow, event.state] += 1
        if event.state == RunState.SUCCEEDED and started is not None:
            self.durations.setdefault(workflow, Durations()).add(max(event.at - started, 0))

    def _name(self, workflow: str) -> str:
        """Returns the name under which a workflow is counted."""
        if workflow not in self._named:
            if len(self._named) >= MAX_NAMED_WORKFLOWS:
                return OTHER
            self._named[workflow] = None
        return workflow

    # -- values that are read from the ledger ---------------------------------------------------

    def questions(self) -> tuple[list[str], list[int]]:
        """Returns the runs and the worker sessions that `read_measures` has to look up."""
        return [event.run for event in self._unknown.values()], list(self._sessions)

    def answer(self, measures: Measures) -> None:
        """Counts the ends whose workflow or group was unknown, and adds the published workflows to
        `named` and the present groups to `groups`."""
        for session, group in measures.sessions.items():
            for state, count in self._sessions.pop(session, Counter()).items():
                self.attempts[self._group_name(group), state] += count
        for group in measures.groups:
            self._group_name(group)
        if len(self._named) >= MAX_NAMED_WORKFLOWS:
            self._forget(self._named.keys() - measures.successes.keys())
        for workflow in measures.successes:
            self._name(workflow)
        for revision, event in list(self._unknown.items()):
            if event.run in measures.runs:
                del self._unknown[revision]
                self._count(event, *(measures.runs[event.run] or (OTHER, None)))

    def _group_name(self, group: str | None) -> str:
        """Returns the name under which a group of workers is counted."""
        if group is None or (group not in self._groups and len(self._groups) >= MAX_GROUPS):
            return OTHER
        self._groups.add(group)
        return group

    def _forget(self, workflows: Iterable[str]) -> None:
        """Adds the runs of deleted workflows to OTHER."""
        for workflow in workflows:
            del self._named[workflow]
            self.durations.pop(workflow, None)
            for outcome in SKIPPED_OUTCOMES:
                self.skipped_ticks.pop((workflow, outcome), None)
            for state in RunState:
                if count := self.finished.pop((workflow, state), 0):
                    self.finished[OTHER, state] += count

    @property
    def groups(self) -> list[str]:
        """The groups of workers with metrics of their own, and OTHER if there are more, sorted."""
        return sorted(self._groups | {group for group, _ in self.attempts})

    @property
    def named(self) -> tuple[str, ...]:
        """The workflows with metrics of their own, and OTHER if there are more."""
        has_other = any(workflow == OTHER for workflow, _ in (*self.finished, *self.skipped_ticks))
        return tuple(self._named | ({OTHER: None} if has_other else {}))
