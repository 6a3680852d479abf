"""Measures the CPU time for the states of all dates, and for planning a repair.

    python -m benchmarks.outdated_dates [--dates 1000] [--workflows 100]

It uses a real ledger without a node. For the count, each workflow waits for the one before, and
every date of the first has run again. Their links are inserted directly. For the plan, each date of
one workflow has really run after waiting for the one before, and then the oldest has run again.
"""

from __future__ import annotations

import argparse
import statistics
import time
from collections.abc import Callable
from typing import Any

from grampus.domain.access.visible import ALL_NAMES
from grampus.domain.run import AttemptState
from grampus.domain.workflow import Schedule, Shell, Task, Wait, Workflow
from grampus.ledger.backfills.repair_commands import Scope
from grampus.ledger.commands import RaiseVersion
from grampus.ledger.date_states.report import read_report
from grampus.ledger.date_states.states import read_states
from grampus.ledger.ledger import Ledger
from grampus.ledger.repairs.plan import plan_repair
from grampus.ledger.runs.commands import (
    ApplyWorkflow2,
    BeginLeadership,
    OpenWorkerSession,
    ReportAttempt,
    StartAttempts,
    SubmitRun,
    encode_command,
    pack_definition,
)
from grampus.ledger.runs.flow_commands import DecideWaits
from grampus.ledger.runs.graph_cache import GraphCache
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.work.waits import waits_for_workflows
from grampus.ledger.versions import newest
from grampus.scheduler.work.awaited_waits import look_at_workflows

DAY, FIRST, NOW = 86_400_000, 10_000 * 86_400_000, 25_000 * 86_400_000


class Book:
    def __init__(self) -> None:
        self.ledger = Ledger(None)
        self.do(RaiseVersion(NOW, newest()))
        self.queries = RunQueries(self.ledger.database, GraphCache())

    def do(self, command: Any) -> Any:
        index = self.ledger.applied_index + 1
        return self.ledger.apply(index, 1, [encode_command(command)])[0][0]


def seconds(work: Callable[[], object], rounds: int) -> float:
    times = []
    for _ in range(rounds):
        began = time.process_time()
        work()
        times.append(time.process_time() - began)
    return statistics.median(times)


def measure_count(workflows: int, dates: int) -> None:
    book = Book()
    rows = [
        (f"w{n}", FIRST + day * DAY, f"w{n - 1}")
        for n in range(1, workflows + 1)
        for day in range(dates)
    ]
    db = book.ledger.database
    db.executemany("INSERT INTO tick_link VALUES (?1, ?2, ?1, 'ready', ?3, ?2, ?2, 0)", rows)
    for number in range(1, workflows + 1):
        workflow = Workflow(f"w{number}", (Task("a", Shell("x")),), schedule=Schedule("0 0 * * *"))
        book.do(ApplyWorkflow2(NOW, workflow.name, newest(), pack_definition(workflow.content())))
    db.executemany("INSERT INTO data VALUES (?, ?, 1, '', 1, 0, 1)", [row[:2] for row in rows])
    for used, what in (("", "none"), (f"w{workflows - 10}", "a tenth"), ("w0", "all")):
        db.execute("UPDATE tick_link SET stale = (used = ?)", (used,))
        counts = read_report(book.queries, "", ALL_NAMES, 20).counts.values()
        assert sum(each.total() for each in counts) == len(rows)
        found = sum(each["outdated"] for each in counts)
        took = seconds(lambda: read_report(book.queries, "", ALL_NAMES, 20), 3)
        print(f"{len(rows):,} dates, {what} outdated ({found:,}): {took * 1000:.1f} ms")


def run_chain(dates: int) -> Book:
    book = Book()
    epoch = book.do(BeginLeadership(NOW, "n", 1))
    session = book.do(OpenWorkerSession(NOW, "w1", "i", "m", "b", True, "default", 4))
    wait = Task("ready", Wait(after="chain", tick="previous"))
    tasks = wait, Task("add", Shell("true"), after=("ready",))
    workflow = Workflow("chain", tasks, schedule=Schedule("0 0 * * *"))
    book.do(ApplyWorkflow2(NOW, "chain", newest(), pack_definition(workflow.content())))
    for number, day in enumerate([*range(dates), 0]):
        run = f"r{number}"
        book.do(SubmitRun(NOW, run, "chain", 1, b"{}", run, 0, FIRST + day * DAY))
        (found,) = look_at_workflows(book.queries, waits_for_workflows(book.queries), NOW)
        book.do(found.link)
        book.do(DecideWaits(NOW, epoch, (found.decision,)))
        (n,) = book.do(StartAttempts(NOW, epoch, session, run, [(1, 1)]))
        book.do(ReportAttempt(NOW, session, n, AttemptState.SUCCEEDED, NOW, 0, "", (), None, 0, 0))
    return book


def measure_plan(dates: int) -> float:
    queries = run_chain(dates).queries

    def plan() -> None:
        scope = Scope("chain", dependents=True, pipeline=("chain",), allowed=("chain",))
        found = plan_repair(queries, read_states(queries, NOW), scope, {})
        assert (len(found.certain), len(found.ready)) == (dates - 1, 1)

    took = seconds(plan, 3)
    print(f"plan for a chain of {dates:,} dates: {took * 1000:.0f} ms")
    return took


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--dates", type=int, default=1_000)
    parser.add_argument("--workflows", type=int, default=100)
    options = parser.parse_args()
    measure_count(options.workflows, options.dates)
    small, large = measure_plan(options.dates), measure_plan(10 * options.dates)
    print(f"ratio: {large / small:.1f} (goal: at most 12)")


if __name__ == "__main__":
    main()
