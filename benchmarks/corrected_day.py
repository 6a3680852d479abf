"""Counts the runs that one corrected day of a year causes, with `repair: auto`.

    python -m benchmarks.corrected_day [--days 365] [--corrected 183]

A three-day lookback load feeds a seven-day report, a running total, a snapshot and a monthly
summary. The leader is real, but in memory and in virtual time. After a backfill of all days, one
day changes at the source and is loaded again. "Least" is the number of dates whose rows change.
"""

from __future__ import annotations

import argparse
import tempfile
import time
from collections import Counter
from datetime import UTC, datetime
from pathlib import Path

from tests.support.worlds import pipelines
from tests.support.worlds.pipeline_worker import Worker, as_rows
from tests.support.worlds.pipelines import DAY, TODAY, WHOLE, Flow, Names, Step, day, last_days
from tests.support.worlds.whole_leader import whole_leader

FIRST, NOW = datetime(2025, 1, 1, 2, tzinfo=UTC), datetime(2026, 1, 1, 12, tzinfo=UTC)
WEEK = Names(
    "/day={{ tick.date | trailing('7d') }}", lambda tick: [*map(day, last_days(tick, 7))], True
)
MONTH = Names(
    "/day={{ tick.date | strftime('%Y-%m') }}-*",
    lambda tick: [day(tick + n * DAY) for n in range(31) if (tick + n * DAY).month == tick.month],
)
AUTO = {"repair": {"within": "all"}}


def follower(step: Step, **schedule: str) -> Flow:
    return Flow(step.table, (step,), {"after": "load", **schedule}, options=AUTO)


FLOWS = [
    Flow("load", (pipelines.LIVE,), options=AUTO),
    follower(Step("week", reads={"sales": WEEK})),
    follower(pipelines.RUNNING),
    follower(Step("snapshot", pipelines.snapshot, {"sales": TODAY}, WHOLE)),
    follower(Step("month", reads={"sales": MONTH}), per="month"),
]


def work(worker: Worker) -> Counter[str]:
    """Ends attempts until the leader starts no more, and counts them by workflow."""
    site = worker.site
    worker.ended.clear()
    while True:
        for seconds in (1, 5, 60):
            if not site.attempts:
                site.wait(seconds)
        if not site.attempts:
            return Counter(workflow for workflow, _ in worker.ended)
        worker.finish(min(site.attempts))


def measure(worker: Worker, days: int, corrected: int) -> None:
    site, ticks = worker.site, [FIRST + n * DAY for n in range(days)]
    dates = {flow.name: ticks for flow in FLOWS}
    dates["month"] = [tick.replace(day=1, hour=0) for tick in ticks if (tick + DAY).day == 1]
    for flow in FLOWS:
        site.apply(*flow.files())
        first, last = dates[flow.name][0].isoformat(), dates[flow.name][-1].isoformat()
        site.ask("POST", "/backfills", {"workflow": flow.name, "first": first, "last": last})
        work(worker)
    before, _ = pipelines.fresh_run(FLOWS, dates, worker.source)

    tick, began = ticks[corrected - 1], time.process_time()
    worker.source.changes[tick.date()] += 1
    site.ask("POST", "/runs", {"workflow": "load", "tick": tick.isoformat()})
    runs = work(worker)
    took = time.process_time() - began

    after, _ = pipelines.fresh_run(FLOWS, dates, worker.source)
    least = {}
    for flow in FLOWS:
        table = flow.steps[0].table
        stored = {"": site.latest(table)[1]} if table == "snapshot" else site.table(dataset=table)
        if {name: as_rows(text) for name, text in stored.items()} != after[table]:
            raise SystemExit(f"{table} differs from a fresh run")
        least[flow.name] = sum(rows != before[table][name] for name, rows in after[table].items())
    # The corrected date has a snapshot of its own, although the table shows a later one.
    least["snapshot"] = 1
    for name, count in dates.items():
        print(f"{name}: {runs[name]} of {len(count)} dates ran, least {least[name]}")
    print(f"in all: {runs.total()} runs, least {sum(least.values())}, {took:.1f} s of CPU time")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--days", type=int, default=365, help="from 31 to 365")
    parser.add_argument("--corrected", type=int, default=183, help="the number of the day")
    options = parser.parse_args()
    with (
        tempfile.TemporaryDirectory() as folder,
        whole_leader(round(NOW.timestamp() * 1000), Path(folder)) as site,
    ):
        measure(Worker(site, FLOWS, pipelines.Source()), options.days, options.corrected)


if __name__ == "__main__":
    main()
