"""Bugs in background work and in the handling of one attempt do not end a node."""

from __future__ import annotations

import sys
from contextlib import ExitStack
from pathlib import Path

from grampus.domain.run import RunState, TaskState
from tests.acceptance import buggy
from tests.support.processes.node import Ground

BUGS = (
    "api.metrics.metrics:Metrics.measure_stalls",
    "api.run_counts:RunCounts.on_commit",
    "cluster.machine_load:LoadAverage.sample",
    "scheduler.deadline_driver:DeadlineDriver.run",
    "scheduler.driver:SchedulerDriver.run",
    "scheduler.notification_driver:NotificationDriver.run",
    "scheduler.retention:Retention.run",
    "scheduler.work.work_driver:WorkDriver.on_commit",
    "server.alerts.sender:NotificationSender.run",
    "worker.output.deleted_runs:DeletedRuns.run",
    "worker.staging.environments.dependencies:SharedFolders.make_for",
    "worker.staging.output_reader:OutputReader.read_now",
    "worker.staging.preparation:Preparation.prepare_now",
    "worker.staging.preparation:Preparation.trouble",
    "worker.task_logs.log_sender:LogSender.run",
    "worker.task_logs.time_recorder:TimeRecorder.run",
)
FLOW = """
workflow: flow
tasks:
  first: {shell: "echo a=1 > $GRAMPUS_OUTPUT", retry: {max: 2, delay: 10ms}}
  each: {shell: "true", map: [1, 2], after: first, requires: [pytest]}
"""


def test_a_node_with_bugs_in_its_side_work_logs_them_and_runs_workflows(tmp_path: Path) -> None:
    ground = Ground(tmp_path)
    ground.base_command = [sys.executable, buggy.__file__, ",".join(BUGS)]
    with ExitStack() as stack:
        node = ground.start()
        stack.callback(ground.kill_all)
        stack.callback(node.kill)
        node.ready()
        client = stack.enter_context(ground.client(timeout=60))
        # The planted bug delays the first leadership, which raises the apply version.
        ground.wait_for_version()
        client.apply(ground.write("flow.yaml", FLOW))
        run = client.submit("flow").id
        assert client.wait(run, timeout=60).state is RunState.SUCCEEDED
        first = client.task(run, "first")
        assert first.state is TaskState.SUCCEEDED
        assert "could not prepare it: SystemError: planted" in first.attempts[0].error
        assert "could not read its result: SystemError: planted" in first.attempts[1].error
        names = [bug.partition(":")[2] for bug in BUGS]
        assert [name for name in names if f"planted in {name}" not in node.said()] == []
