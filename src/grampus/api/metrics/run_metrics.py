"""Renders metrics of workflows, groups of workers and pools, in the text format of Prometheus.

There can be thousands of lines, so they are written directly, as in `traffic_metrics.py`. The time
is an argument.

Rule: counters and histograms have lines with 0 before their first event, because Prometheus sees no
increase in a line that did not exist before.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from grampus.api.run_counts import LIMITS_S, SKIPPED_OUTCOMES, Durations, RunCounts
from grampus.domain.resources.demand import Demand
from grampus.domain.run import FINAL_ATTEMPT, FINAL_RUN
from grampus.ledger.date_states.states import State
from grampus.ledger.runs.queries.measures import Measures


def render_runs(counts: RunCounts, measures: Measures, now: int) -> str:
    """Returns the metrics at the wall time `now` in ms. `counts` already contains `measures`."""
    lines = (
        *_workflow_lines(counts, measures),
        *_group_lines(counts, measures, now),
        *_pool_lines(measures),
        *_notification_lines(measures),
    )
    return "".join(f"{line}\n" for line in lines)


def render_dates(counts: RunCounts, dates: Mapping[str, Mapping[State, int]]) -> str:
    """`dates` has the number of unfinished dates by workflow and state."""
    named = {workflow: dates.get(workflow, {}) for workflow in counts.named}
    name = "grampus_outdated_ticks"
    lines = list(_head(name, "gauge", "Ticks that used something which has run again since."))
    for workflow, states in named.items():
        lines.append(f'{name}{{workflow="{workflow}"}} {states.get("outdated", 0)}')
    name = "grampus_unfinished_dates"
    lines += _head(name, "gauge", "Due dates that aren't done, by their state.")
    for workflow, states in named.items():
        for state, count in sorted(states.items()):
            lines.append(f'{name}{{workflow="{workflow}",state="{state}"}} {count}')
    return "".join(f"{line}\n" for line in lines)


def render_failing(counts: RunCounts, failing: set[str]) -> str:
    name = "grampus_workflow_failing"
    lines = list(_head(name, "gauge", "1 if the workflow's newest finished date has failed."))
    lines += (f'{name}{{workflow="{each}"}} {int(each in failing)}' for each in counts.named)
    return "".join(f"{line}\n" for line in lines)


def render_demand(demand: dict[str, Demand]) -> str:
    lines: list[str] = []
    for field, text in (
        ("workers", "Workers that the running and waiting work of the group needs."),
        ("slots", "Busy slots, plus those of waiting tasks that a worker of the group could run."),
        ("unfit", "Waiting tasks and replicas that another such worker could not run."),
    ):
        name = f"grampus_demand_{field}"
        lines += _head(name, "gauge", text)
        for group, each in demand.items():
            lines.append(f'{name}{{group="{_escape(group)}"}} {getattr(each, field)}')
    return "".join(f"{line}\n" for line in lines)


def _head(name: str, kind: str, text: str) -> Iterator[str]:
    yield f"# HELP {name} {text}"
    yield f"# TYPE {name} {kind}"


def _workflow_lines(counts: RunCounts, measures: Measures) -> Iterator[str]:
    name = "grampus_runs_finished_total"
    yield from _head(name, "counter", "Runs that ended since this server started, by state.")
    for workflow in counts.named:
        for state in sorted(FINAL_RUN):
            count = counts.finished[workflow, state]
            yield f'{name}{{workflow="{workflow}",state="{state}"}} {count}'
    name = "grampus_skipped_ticks_total"
    yield from _head(name, "counter", "Ticks that started no run since this server started.")
    for workflow in counts.named:
        for outcome in SKIPPED_OUTCOMES:
            count = counts.skipped_ticks[workflow, outcome]
            yield f'{name}{{workflow="{workflow}",outcome="{outcome}"}} {count}'
    name = "grampus_run_seconds"
    yield from _head(name, "histogram", "Durations of runs that succeeded, from their start.")
    for workflow in counts.named:
        durations = counts.durations.get(workflow) or Durations()
        yield from _histogram(name, f'workflow="{workflow}"', durations)
    name = "grampus_last_success_timestamp_seconds"
    yield from _head(name, "gauge", "When a run of the workflow has succeeded last.")
    named = frozenset(counts.named)
    for workflow, at in measures.successes.items():
        if at is not None and workflow in named:
            yield f'{name}{{workflow="{workflow}"}} {at / 1000}'


def _histogram(name: str, label: str, durations: Durations) -> Iterator[str]:
    total = 0
    for limit, count in zip((*LIMITS_S, "+Inf"), durations.buckets, strict=True):
        total += count
        yield f'{name}_bucket{{{label},le="{limit}"}} {total}'
    yield f"{name}_sum{{{label}}} {durations.total_ms / 1000}"
    yield f"{name}_count{{{label}}} {total}"


def _group_lines(counts: RunCounts, measures: Measures, now: int) -> Iterator[str]:
    name = "grampus_attempts_finished_total"
    yield from _head(name, "counter", "Attempts that ended since this server started, by state.")
    for group in counts.groups:
        for end in sorted(FINAL_ATTEMPT):
            count = counts.attempts[group, end]
            yield f'{name}{{group="{_escape(group)}",state="{end}"}} {count}'
    groups = [(_escape(group), each) for group, each in sorted(measures.groups.items())]
    name = "grampus_queue_tasks"
    yield from _head(name, "gauge", "Tasks that wait for a free slot.")
    for group, each in groups:
        yield f'{name}{{group="{group}"}} {each.waiting}'
    name = "grampus_queue_oldest_seconds"
    yield from _head(name, "gauge", "How long the oldest of these tasks has waited.")
    for group, each in groups:
        waited = 0 if each.oldest is None else max(now - each.oldest, 0)
        yield f'{name}{{group="{group}"}} {waited / 1000}'
    name = "grampus_slots"
    yield from _head(
        name, "gauge", "Slots of workers. Unavailable: free, but drained or unreachable."
    )
    for group, each in groups:
        for state in ("busy", "free", "unavailable"):
            yield f'{name}{{group="{group}",state="{state}"}} {getattr(each, state)}'


def _pool_lines(measures: Measures) -> Iterator[str]:
    for field, text in (
        ("places", "How many places the pool has."),
        ("used", "Places that are in use."),
        ("waiting", "Tasks that wait for a place."),
    ):
        yield from _head(f"grampus_pool_{field}", "gauge", text)
        for pool, each in measures.pools.items():
            yield f'grampus_pool_{field}{{pool="{_escape(pool)}"}} {getattr(each, field)}'


def _notification_lines(measures: Measures) -> Iterator[str]:
    name = "grampus_notifications"
    yield from _head(name, "gauge", "Messages with alerts of the last 90 days, by state.")
    for (channel, state), count in measures.notifications.items():
        yield f'{name}{{channel="{_escape(channel)}",state="{state}"}} {count}'


def _escape(value: str) -> str:
    """Returns the value of a label as it is written between quotation marks."""
    return value.replace("\\", r"\\").replace('"', r"\"").replace("\n", r"\n")
