"""The leader of three servers dies while ten runs are open that tasks of another run started."""

from __future__ import annotations

from collections import Counter
from pathlib import Path

import pytest

from grampus.domain.run import RunState
from tests.support.processes.cluster import Site
from tests.support.processes.node import until

pytestmark = [pytest.mark.raft, pytest.mark.timeout(300)]
OPEN = 10
CLEAN = """workflow: clean
params: {{part: int}}
returns: work
tasks:
  work:
    shell: |
      echo $GRAMPUS_RUN >> {folder}/began
      until [ -e {folder}/go ]; do sleep 0.1; done
      echo part={{{{ params.part }}}} >> "$GRAMPUS_OUTPUT"
"""
REPORT = "workflow: report\ntasks:\n" + "".join(
    f"  part{number}: {{workflow: {{name: clean, params: {{part: {number}}}}}}}\n"
    for number in range(OPEN)
)


def test_a_new_leader_goes_on_with_the_runs_of_tasks(tmp_path: Path) -> None:
    site = Site(tmp_path)
    try:
        site.grow()
        site.worker("w", "--slots", str(OPEN))
        with site.client(timeout=60) as client:
            client.apply(site.write("clean.yaml", CLEAN.format(folder=tmp_path)))
            client.apply(site.write("report.yaml", REPORT))
            run = client.submit("report").id
            until(lambda: len(began(tmp_path)) == OPEN)
            first = site.leader()
            site.kill(first)
            (tmp_path / "go").touch()
            assert client.wait(run, timeout=120).state is RunState.SUCCEEDED
            children = list(client.runs(parent=run))
            assert Counter(began(tmp_path)) == Counter(child.id for child in children)
            found = [client.result(run, f"part{number}") for number in range(OPEN)]
            assert found == [{"part": str(number)} for number in range(OPEN)]

            # The next leader passes on what the last one did not come to.
            (tmp_path / "go").unlink()
            site.launch(first).ready()
            site.settled(3)
            run = client.submit("report").id
            until(lambda: len(began(tmp_path)) == 2 * OPEN)
            client.cancel(run)
            site.kill(site.leader())
            assert client.wait(run, timeout=120).state is RunState.CANCELLED
            states = {child.state for child in client.runs(parent=run)}
            assert states == {RunState.CANCELLED}
    finally:
        site.end()


def began(folder: Path) -> list[str]:
    """The runs whose task has begun, once for each time."""
    file = folder / "began"
    return file.read_text().split() if file.exists() else []
