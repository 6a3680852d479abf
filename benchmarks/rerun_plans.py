"""Measures how the CPU time for planning a rerun grows from 1,000 to 10,000 calls.

    python -m benchmarks.rerun_plans [--rounds 9] [--calls 1000]

It runs the planner that previews and `apply` share, without a node. Each round times ten small
plans and one large one. The goal is a ratio of at most 12.
"""

from __future__ import annotations

import argparse
import gc
import statistics
import time
from collections.abc import Callable, Sequence

from grampus.domain.flow.rules import FlowRules, TaskEnd
from grampus.domain.reruns.dags import with_task_names
from grampus.domain.reruns.dynamic import EarlierHistory, RecordedCall, plan_dynamic
from grampus.domain.reruns.graphs import EarlierGraph, Outcome, plan_graph
from grampus.domain.reruns.matching import match_tasks
from grampus.domain.reruns.plan import Plan
from grampus.domain.reruns.selection import Selection
from grampus.domain.run import TaskState
from grampus.domain.workflow import Approve, Python, Task

Planning = Callable[[], Plan]
FAILED, DONE = Outcome(TaskEnd(TaskState.FAILED, True)), Outcome(TaskEnd(TaskState.SUCCEEDED, True))
CALL = Python("m:load")


def graph(
    tasks: list[Task],
    outcomes: list[Outcome],
    before: Sequence[Task] = (),
    names: Sequence[str] = (),
) -> Planning:
    earlier, rules = EarlierGraph("r", before or tasks, outcomes, []), FlowRules(tasks)

    def plan() -> Plan:
        selection = with_task_names(Selection(tuple(names), unfinished=True), tasks)
        matches = match_tasks(earlier.tasks, tasks, rules)
        return plan_graph(earlier, tasks, rules, matches, selection)

    return plan


def previous(n: int) -> tuple[str, ...]:
    return (f"t{n - 1}",) if n else ()


def failed_calls(count: int) -> Planning:
    """Each has a corrected argument."""
    before, tasks = (
        [Task(f"load_{n}", Python("m:load", {"n": n, "to": to})) for n in range(count)]
        for to in ("wrong", "right")
    )
    return graph(tasks, [FAILED] * count, before)


def swapped_calls(count: int) -> Planning:
    """The earlier tasks have changed, and new ones make their old call."""
    before = [Task(f"old{n}", CALL) for n in range(count // 2)]
    tasks = [Task(each.name, Python("m:other")) for each in before]
    tasks += [Task(f"new{n}", CALL) for n in range(count // 2)]
    return graph(tasks, [FAILED] * len(before), before)


def expired_chain(count: int) -> Planning:
    tasks = [Task("t0", CALL)] + [
        Task(f"t{n}", Python("m:step", {"x": f"{{{{ tasks.t{n - 1}.output }}}}"}), previous(n))
        for n in range(1, count)
    ]
    return graph(tasks, [DONE._replace(lacks_result=True)] * (count - 1) + [FAILED])


def cleanups(count: int) -> Planning:
    tasks = [Task(f"t{n}", CALL) for n in range(count // 2)]
    tasks += [Task(f"clean{n}", CALL, cleanup=f"t{n}") for n in range(count // 2)]
    return graph(tasks, [FAILED] * count)


def approvals(count: int) -> Planning:
    tasks = [Task(f"t{n}", Approve("Go?"), previous(n)) for n in range(count)]
    return graph(tasks, [FAILED] * count)


def selected_groups(count: int) -> Planning:
    tasks = [Task(f"t{n}", CALL, task_group=f"all.g{n // 10}") for n in range(count)]
    return graph(tasks, [DONE] * count, names=[f"g{n}" for n in range(count // 10)])


def dynamic(count: int, state: TaskState, names: Sequence[str] = ()) -> Planning:
    calls = [RecordedCall(f"load.{n}", "load", n, state, 0, n, False) for n in range(count)]
    earlier, tasks = EarlierHistory("r", calls, count), [Task("main", CALL), Task("load", CALL)]
    return lambda: plan_dynamic(earlier, tasks, Selection(tuple(names), unfinished=True))


def dynamic_failed_calls(count: int) -> Planning:
    """A tenth of them are selected by name."""
    return dynamic(count, TaskState.FAILED, [f"load.{n}" for n in range(0, count, 10)])


def dynamic_cancelled_calls(count: int) -> Planning:
    return dynamic(count, TaskState.CANCELLED)


SHAPES = (
    failed_calls, swapped_calls, expired_chain, cleanups, approvals, selected_groups,
    dynamic_failed_calls, dynamic_cancelled_calls,
)  # fmt: skip


def milliseconds(plan: Planning, times: int) -> float:
    gc.collect()
    began = time.process_time()
    for _ in range(times):
        plan()
    return (time.process_time() - began) * 1000 / times


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=9)
    parser.add_argument("--calls", type=int, default=1000)
    options = parser.parse_args()
    print(f"| Shape | {options.calls:,} | {options.calls * 10:,} | Ratio |\n|---|---|---|---|")
    for shape in SHAPES:
        small, large = shape(options.calls), shape(options.calls * 10)
        pairs = [(milliseconds(small, 10), milliseconds(large, 1)) for _ in range(options.rounds)]
        few, many = map(statistics.median, zip(*pairs, strict=True))
        print(f"| `{shape.__name__}` | {few:.1f} ms | {many:.0f} ms | {many / few:.1f} |")


if __name__ == "__main__":
    main()
