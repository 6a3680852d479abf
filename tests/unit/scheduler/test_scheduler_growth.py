"""The work for one task does not grow with the cluster or the workflow. It is counted in executed
lines, so the speed of the machine makes no difference."""

import sys

from benchmarks import placement
from grampus.domain.graph import references_of
from grampus.domain.secrets.secret_names import secret_names
from grampus.domain.worker_task import needed_definitions
from grampus.domain.workflow import Shell, Task, Workflow
from grampus.ledger.runs.graph import Graph
from grampus.scheduler.workers.assignments import _used_tasks


def executed_lines(function, *arguments):
    events = []

    def trace(frame, event, value):
        events.append(event)
        return trace

    before = sys.gettrace()
    sys.settrace(trace)
    try:
        function(*arguments)
    finally:
        sys.settrace(before)
    return events.count("line")


def test_placing_a_task_while_a_new_leader_waits_for_workers(monkeypatch):
    monkeypatch.setattr(placement, "TASKS", 10)
    lines = []
    for workers in (20, 500):
        cluster = placement.Cluster(workers, pools=0)
        cluster.add(workers)
        cluster.measure()  # The first steps catch up with the new workers.
        assert cluster.scheduler.booked.missing
        lines.append(executed_lines(cluster.measure))
    assert lines[1] < 1.5 * lines[0]


def test_finding_the_inputs_of_a_task():
    lines = []
    for size in (2, 500):
        last = Task("last", Shell("echo {{ tasks.t0.output }}"), after=("t0",))
        tasks = (*(Task(f"t{n}", Shell("true")) for n in range(size)), last)
        graph = Graph(Workflow("wide", tasks), secret_names, needed_definitions)
        lines.append(executed_lines(_used_tasks, graph, size, references_of(last)))
    assert lines[0] == lines[1]
