"""Prints the plans of random reruns, with whichever Grampus is on the path."""

import sys
from random import Random

from msgspec.structs import replace

from grampus.domain.flow.calls import TIMER
from grampus.domain.flow.rules import FlowRules, TaskEnd
from grampus.domain.reruns.dags import with_task_names
from grampus.domain.reruns.dynamic import EarlierHistory, RecordedCall, plan_dynamic
from grampus.domain.reruns.graphs import EarlierGraph, Outcome, plan_graph
from grampus.domain.reruns.matching import match_tasks
from grampus.domain.reruns.selection import Selection
from grampus.domain.run import TaskState
from grampus.domain.workflow import RESULT_CALL, Airflow, Approve, Python, StartWorkflow, Task

NAMES = [name + number for name in "abc" for number in ("", "_2", "_3")]
GROUPS = ["", "g", "g.h", "k.h", "h", "g.h.i", "k.j"]
STATES = [TaskState(each) for each in ["SUCCEEDED"] * 5 + ["FAILED", "CANCELLED", "SKIPPED"]]
ACTIONS = [*map(Python, ["m:f"] * 4 + ["m:g", RESULT_CALL]), Approve("?"), StartWorkflow("w")]


def some(rng, values, most):
    return tuple(rng.sample(values, rng.randint(0, min(most, len(values)))))


def random_task(rng, name, earlier, is_dag):
    after, action = some(rng, earlier, 2), rng.choice(ACTIONS)
    if isinstance(action, Python) and rng.random() < 0.6:
        action = Python(action.call, {"x": [f"{{{{ tasks.{up}.output }}}}" for up in after]})
    task = Task(name, action, after, task_group=rng.choice(GROUPS), checkpoints=rng.random() < 0.2)
    if is_dag:
        id, group = rng.choice(["", "p.", "p.q."]) + name, rng.choice(["", "g"])
        return replace(task, airflow=Airflow("f", "d", id, mapped_group=group))
    return replace(task, cleanup=rng.choice(earlier)) if earlier and rng.random() < 0.2 else task


def random_graph(rng, is_dag):
    names = rng.sample(NAMES, rng.randint(1, len(NAMES)))
    return [random_task(rng, name, names[:at], is_dag) for at, name in enumerate(names)]


def graph_case(rng):
    is_dag = rng.random() < 0.2
    before = random_graph(rng, is_dag)
    edited = [replace(t, action=rng.choice(ACTIONS)) if rng.random() < 0.2 else t for t in before]
    tasks = rng.choice([before, before, edited, random_graph(rng, is_dag)])
    odds = 0.1, 0.15, 0.05, 0.3, 0.5, 0.1, 0.3, 0.2
    outcomes = [
        Outcome(TaskEnd(rng.choice(STATES), rng.random() < 0.8), *(rng.random() < p for p in odds))
        for _ in before
    ]
    others = [*GROUPS[1:], "i", "j", "h.i", "p", "p.q", "a.0", "p.a.0", "a/x"]
    names = some(rng, [task.name for task in tasks], 1) + some(rng, others, rng.randint(0, 1))
    selection = with_task_names(Selection(names, rng.random() < 0.8), tasks)
    earlier, rules = EarlierGraph("r", before, outcomes, [], rng.random() < 0.3), FlowRules(tasks)
    matches = match_tasks(before, tasks, rules)
    return selection, matches, plan_graph(earlier, tasks, rules, matches, selection)


def dynamic_case(rng):
    count, calls, lost = rng.randint(1, 16), [], rng.choice([0, 0.2, 1])
    for n, end in enumerate(rng.sample(range(count), count)):
        task, state = rng.choice(["a", "b", TIMER]), rng.choice(STATES)
        element, made = None if task == TIMER else n, rng.randint(0, end) * (lost < 1)
        calls.append(
            RecordedCall(f"{task}.{n}", task, element, state, made, end, rng.random() < lost)
        )
    earlier = EarlierHistory("r", calls, rng.choice([None, *range(count)]), rng.random() < 0.3)
    tasks = [Task("main", ACTIONS[0]), Task("a", ACTIONS[-1]), Task("b", ACTIONS[0])]
    selection = Selection(some(rng, ["a", "b", calls[-1].name, "a/x", "a.0/y", "a/z"], 3))
    return selection.inside("a.0"), selection.inside("a"), plan_dynamic(earlier, tasks, selection)


def plans(seed):
    return repr((graph_case(Random(seed)), dynamic_case(Random(seed))))


if __name__ == "__main__":
    print(sys.modules["grampus"].__file__)
    for seed in range(int(sys.argv[1])):
        print(plans(seed))
