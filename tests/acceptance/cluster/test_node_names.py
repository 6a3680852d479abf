"""A folder keeps the name of its node, and what was done there under other names stays its own."""

from __future__ import annotations

import os
import signal
from contextlib import suppress
from pathlib import Path

from grampus.domain.run import AttemptState, RunState
from tests.support.processes.node import Ground, until

#: Its first attempt lasts until everything is killed.
NAP = """
workflow: nap
tasks:
  a:
    shell: |
      echo attempt $GRAMPUS_ATTEMPT
      if ! test -e MARK; then touch MARK; sleep 60; fi
"""


def power_cut(ground: Ground) -> None:
    """As when a container is killed: nothing of it is left."""
    for pid in ground.processes():
        with suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)
    until(lambda: not ground.processes())


def test_a_node_is_called_as_before_and_goes_on_with_what_it_had(tmp_path: Path) -> None:
    ground, mark = Ground(tmp_path), tmp_path / "mark"
    node = ground.start("--name", "first").ready()
    with ground.client() as client:
        client.apply(ground.write("nap.yaml", NAP.replace("MARK", str(mark))))
        run = client.submit("nap").id
        until(mark.exists)
    power_cut(ground)
    node.kill()
    # By default it has the name of the host, which is another one in each new container.
    with ground.up(), ground.client() as client:
        assert client.wait(run, timeout=30).state is RunState.SUCCEEDED
        assert [worker.name for worker in client.workers()] == ["first"]


def test_a_new_name_leaves_neither_tasks_nor_logs_behind(tmp_path: Path) -> None:
    ground, mark = Ground(tmp_path), tmp_path / "mark"
    node = ground.start("--name", "first").ready()
    with ground.client() as client:
        client.apply(ground.write("nap.yaml", NAP.replace("MARK", str(mark))))
        run = client.submit("nap").id
        until(mark.exists)
    power_cut(ground)
    node.kill()
    with ground.up("--name", "second"), ground.client() as client:
        assert client.wait(run, timeout=30).state is RunState.SUCCEEDED
        lost, done = client.tasks(run)[0].attempts
        assert (lost.worker, lost.state) == ("first", AttemptState.LOST)
        assert (done.worker, done.state) == ("second", AttemptState.SUCCEEDED)
    with ground.up("--name", "third"), ground.client() as client:
        assert "".join(piece.text for piece in client.logs(run)) == "attempt 1\nattempt 2\n"
    with ground.up(), ground.client() as client:
        live = [worker.name for worker in client.workers() if worker.connected]
        assert live == ["third"]
