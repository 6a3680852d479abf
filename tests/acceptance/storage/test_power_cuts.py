"""A node after a power cut, which is simulated by a kill, another boot ID and emptied files."""

from __future__ import annotations

import os
import shlex
import signal
from contextlib import suppress
from pathlib import Path

import pytest

from grampus.errors import GrampusError
from tests.support.fakes.package_index import serve_index
from tests.support.processes.cluster import site
from tests.support.processes.node import Ground, Node, until
from tests.support.waiting import PATIENCE

#: Gives every process of the node the boot ID in $TEST_BOOT.
BOOT = """
import os
from grampus.storage import machine_id
machine_id.boot_id = lambda: os.environ["TEST_BOOT"]
"""
CUT = """
workflow: cut
tasks:
  extract: {{shell: 'seq 1000 > {folder}/rows'}}
  load:
    after: extract
    checkpoints: true
    shell: |
      c=$GRAMPUS_CHECKPOINTS
      if [ -e {folder}/began ]; then wc -l < {folder}/rows > {folder}/loaded
      else : > $c/old; echo $c > {folder}/new; mv {folder}/new {folder}/began; sleep 3000; fi
"""
STUCK = """
workflow: stuck
tasks:
  first: {{shell: 'echo >> {folder}/first'}}
  second: {{after: first, shell: '! mkdir {folder}/stuck || sleep 3000'}}
"""
USES = """
workflow: uses
tasks:
  show: {shell: "python -c 'import rates; assert rates.version'", requires: [rates==1.0]}
"""
NESTED = """
from grampus import task, workflow

@task
def part(i: int):
    with open("{folder}/parts", "a") as file:
        file.write("x")

@workflow
def inner():
    return part.map([0, 1])

@workflow
def outer():
    return inner()

@workflow(dynamic=True)
def loop():
    return [part(i) for i in range(2)]
"""


def with_boot_id(ground: Ground, name: str) -> list[str]:
    """Returns the prefix of a command."""
    for folder in ("site", "flows"):
        (ground.folder / folder).mkdir(exist_ok=True)
    ground.write("site/sitecustomize.py", BOOT)
    path = f"PYTHONPATH={ground.folder / 'site'}:{ground.env['PYTHONPATH']}".rstrip(":")
    # Another boot renews the copy of Grampus, which the nodes of other tests are using.
    return ["env", path, f"TEST_BOOT={name}", f"XDG_DATA_HOME={ground.folder}/share"]


@pytest.fixture
def ground(tmp_path: Path) -> Ground:
    return Ground(tmp_path)


@pytest.fixture
def boot(ground: Ground):
    nodes: list[Node] = []

    def boot(name: str) -> Node:
        nodes.append(ground.start(prefix=with_boot_id(ground, name)))
        nodes[-1].ready()
        ground.wait_for_version()
        return nodes[-1]

    yield boot
    for node in nodes:
        node.kill()
    ground.kill_all()


def cut_power(node: Node) -> None:
    node.kill()
    node.ground.kill_all()
    (node.ground.data / "worker/stopped").unlink(missing_ok=True)


def start(ground: Ground, name: str, text: str = "", *, wait: bool = True) -> str:
    with ground.client() as client:
        if text:
            client.apply(ground.write(f"flows/{name}.yaml", text))
        run = client.submit(name).id
        if wait:
            assert client.wait(run, timeout=PATIENCE).state == "SUCCEEDED"
        return run


def warnings(ground: Ground, run: str, state: str = "SUCCEEDED") -> list[str]:
    with ground.client() as client:
        view = until(lambda: (found := client.run(run)).ended and found)
        assert view.state == state
        return [each.text for each in view.warnings]


def follow_advice(ground: Ground, text: str) -> None:
    done = ground.cli(*shlex.split(text.partition(": grampus ")[2]), "--wait")
    assert done.returncode == 0, done.stderr


def test_nothing_half_written_is_trusted_after_a_power_cut(
    ground: Ground, boot, tmp_path: Path
) -> None:
    (tmp_path / "index").mkdir()
    with serve_index(tmp_path / "index") as index:
        for version in ("1.0", "2.0"):
            index.release("rates", version)
        ground.env["UV_DEFAULT_INDEX"] = index.url
        for name in ("UV_CACHE_DIR", "XDG_CACHE_HOME", "UV_OFFLINE"):
            ground.env.pop(name, None)
        made = ground.data / "worker/environments/made"

        node = boot("first")
        early = start(ground, "uses", USES)
        environments = list(made.iterdir())
        node.stop()

        node = boot("after a shutdown")
        start(ground, "uses")
        assert list(made.iterdir()) == environments
        assert "without shutting down" not in node.said()

        finished = start(ground, "uses", USES.replace("1.0", "2.0"))
        nested = ground.write("flows/nested.py", NESTED.format(folder=tmp_path))
        assert ground.cli("workflow", "apply", str(nested)).returncode == 0
        outer, loop = start(ground, "outer"), start(ground, "loop")
        cancelled = start(ground, "stuck", STUCK.format(folder=tmp_path), wait=False)
        until((tmp_path / "stuck").exists)
        with ground.client() as client:
            client.cancel(cancelled)
            until(lambda: client.run(cancelled).ended)
        running = start(ground, "cut", CUT.format(folder=tmp_path), wait=False)
        until((tmp_path / "began").exists)
        checkpoints = Path((tmp_path / "began").read_text().strip())
        until(Path(f"{checkpoints}.synced").exists)
        cut_power(node)
        (checkpoints / "last").touch()
        (tmp_path / "rows").write_text("")
        cached = list((ground.data / "worker/home/.cache/uv").glob("archive-v*/*/rates-2*/*"))
        assert cached
        for path in cached:
            path.write_text("")

        node = boot("after the cut")
        lost_files, suspect = warnings(ground, running)
        assert "soon after extract ended" in lost_files
        assert "right after they were written: last (0 bytes). If" in suspect
        assert (checkpoints / "last").exists()
        assert (tmp_path / "loaded").read_text() == "0\n"
        follow_advice(ground, lost_files)
        assert (tmp_path / "loaded").read_text() == "1000\n"

        assert warnings(ground, early) == []
        (advice,) = warnings(ground, finished)
        follow_advice(ground, advice)
        assert warnings(ground, start(ground, "uses")) == []

        (advice,) = warnings(ground, cancelled, "CANCELLED")
        with ground.client() as client, pytest.raises(GrampusError) as refusal:
            client.retry(cancelled, "first")  # This is the advice if it is cancelled later.
        assert str(refusal.value).endswith(advice.partition(": grampus ")[2])
        follow_advice(ground, advice)
        assert (tmp_path / "first").read_text() == "\n\n"

        (advice,) = warnings(ground, loop)
        follow_advice(ground, advice)
        (pointer,) = warnings(ground, outer)
        (advice,) = warnings(ground, pointer.split()[-1])
        assert f"retry {outer} --from inner/part.0,inner/part.1" in advice
        follow_advice(ground, advice)
        assert (tmp_path / "parts").read_text() == 8 * "x"
        node.stop()


@pytest.mark.raft
def test_a_worker_of_a_cluster_has_its_runs_warned(tmp_path: Path) -> None:
    with site(tmp_path, "a") as cluster:
        cluster.found()
        first = cluster.worker("w", prefix=with_boot_id(cluster, "first"))
        run = start(cluster, "two", "workflow: two\ntasks: {a: {shell: ls}, b: {shell: ls}}")
        first.kill()
        for pid in cluster.wardens():
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        cluster.worker("w", prefix=with_boot_id(cluster, "second"))
        (advice,) = warnings(cluster, run)
        assert advice.startswith("worker w lost power")
        follow_advice(cluster, advice)
