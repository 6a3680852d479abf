"""Dynamic workflows on real nodes: plain Python's results, and no finished call runs again."""

import json
import os
import signal

import pytest

from grampus.errors import Refused
from tests.support.differential.dynamic_programs import (
    ASYNC_IDIOMS,
    DYNAMIC_IDIOMS,
    generated_dynamic,
    write_dynamic,
)
from tests.support.differential.running import imported, plain_results
from tests.support.processes.cluster import site
from tests.support.processes.node import Ground
from tests.support.waiting import until

FLOWS = """
import os, random, signal, time
from pathlib import Path
import grampus
from grampus import task, workflow

@task
def step(folder, name, *more):
    with open(folder / "diary", "a") as diary:
        print(name, file=diary)
    if (folder / f"{name}.fails").exists():
        raise ValueError(name)
    return name

@task
def gate(folder, name):
    (folder / f"{name}.reached").touch()
    for _ in range(6000):
        if (folder / name).exists():
            return
        time.sleep(0.02)

@task
def write(text):
    Path("out.txt").write_text(text)
    return Path("out.txt")

@task
def read(path):
    return path.read_text()

hasty = gate.options(name="hasty", timeout="100ms")

def die_once():
    if grampus.context().attempt == 1:
        os.kill(os.getpid(), signal.SIGKILL)

@workflow(dynamic=True)
def dies(folder: Path):
    step(folder, "a", grampus.now(), set("abcdefgh"), Path(__file__).parent)
    texts = [read(write("x")), read(write.submit("y")), read(Path(__file__))[1:7]]
    grampus.sleep("10ms")
    try:
        hasty(folder, "never")
    except grampus.TaskFailed as error:
        texts.append("timed out" in str(error))
    later = step.submit(folder, "b")
    die_once()
    return [*texts, step(folder, "c", later)]

@workflow(dynamic=True)
def diverges(folder: Path):
    try:
        step(folder, "a", random.random())
        die_once()
    except BaseException:
        step(folder, "handler")

@workflow(dynamic=True)
def gated(folder: Path, names: list[str]):
    try:
        for name in names:
            step(folder, name)
            gate(folder, name)
    finally:
        step(folder, "cleanup")
"""
WAITING = """
import asyncio, atexit, logging, time
from pathlib import Path
from grampus import approve, task, workflow
from grampus.domain.flow import parking
from grampus.tasks.reports.run_warnings import warn

parking.LONG_WAIT_S = parking._WAIT_PER_REPLAY = 0
print("imported")

@task
def write():
    Path("out.txt").write_text("x")
    return Path("out.txt")

@task
def read(path):
    return path.read_text()

@workflow
def ask():
    approve("Go on?", name="answer")

@workflow(dynamic=True)
async def waits(reads_clock: bool):
    atexit.register(print, "exit")
    path = await write.submit()
    logging.info(await read.submit(path))
    warn("careful")
    if reads_clock:
        time.time()
    try:
        await asyncio.wait_for(ask.submit(), 3600)
    finally:
        print("finally")
"""


def publish(ground):
    done = ground.cli("workflow", "apply", str(ground.write("flows.py", FLOWS)))
    assert done.returncode == 0, done.stderr


@pytest.fixture(scope="module")
def ground(tmp_path_factory):
    ground = Ground(tmp_path_factory.mktemp("dynamic"))
    with ground.up(slots=1):
        publish(ground)
        yield ground


@pytest.fixture
def client(ground):
    with ground.client() as client:
        yield client


def ends(client, run, state):
    ended = client.wait(run, timeout=120)
    assert ended.state == state, ended.failure
    return ended


def diary(folder):
    return (folder / "diary").read_text().split()


@pytest.mark.covered_by(
    "unit/sdk/test_sdk_dynamic_differential.py::test_idioms",
    "acceptance/workflows/test_dynamic_workflows.py::test_a_killed_driver_replays",
    "acceptance/workflows/test_workflow_calls.py"
    "::test_an_unpublished_trial_and_local_give_what_python_gives",
)
def test_idioms_and_generated_programs(ground, client, tmp_path):
    path = write_dynamic(
        tmp_path, "\n".join([*DYNAMIC_IDIOMS, *ASYNC_IDIOMS, generated_dynamic(0)])
    )
    deployed = ground.cli("deploy", str(tmp_path))
    assert deployed.returncode == 0, deployed.stderr
    with imported(path) as module:
        run = client.start("flow", module.OTHER)
    ends(client, run, "SUCCEEDED")
    names = [call.name for call in client.calls(run) if call.name.startswith("show.")]
    assert [client.result(run, name) for name in names] == plain_results(path, True)


def test_a_killed_driver_replays(ground, client, tmp_path):
    run = ends(client, client.start("dies", {"folder": tmp_path}), "SUCCEEDED")
    assert client.result(run, "dies") == ["x", "y", "import", True, "c"]
    assert len(client.task(run, "dies").attempts) == 2
    assert diary(tmp_path) == ["a", "b", "c"]
    line = FLOWS.splitlines().index('    later = step.submit(folder, "b")') + 1
    rows = [row.split()[:2] for row in ground.cli("run", "show", run.id).stdout.splitlines()]
    assert ["step.1", f"flows.py:{line}"] in rows
    calls = json.loads(ground.cli("run", "show", run.id, "-o", "json").stdout)["calls"]
    assert [call["name"] for call in calls[:2]] == ["now()", "step.0"]


def test_a_driver_finds_its_node_at_a_new_address(tmp_path):
    ground = Ground(tmp_path)
    node = ground.start()
    try:
        node.ready()
        ground.wait_for_version()
        publish(ground)
        with ground.client() as client:
            run = client.start("gated", {"folder": tmp_path, "names": ["a"]})
        until((tmp_path / "a.reached").exists)
        node.kill()
        with ground.up(), ground.client() as client:
            (tmp_path / "a").touch()
            ends(client, run, "SUCCEEDED")
            assert len(client.task(run, "gated").attempts) == 1
    finally:
        node.kill()
        ground.kill_all()


def test_a_replay_that_diverges_starts_nothing(client, tmp_path):
    run = ends(client, client.start("diverges", {"folder": tmp_path}), "FAILED")
    assert "but when replayed, it called step(" in client.task(run, "diverges").reason
    assert diary(tmp_path) == ["a"]


@pytest.mark.parametrize("now", [False, True])
def test_a_cancelled_run_cleans_up_unless_told_not_to(client, tmp_path, now):
    run = client.start("gated", {"folder": tmp_path, "names": ["a", "b"]})
    until((tmp_path / "a.reached").exists)
    reasons = [reason.text for task in client.explain(run).tasks for reason in task.reasons]
    assert any(text.startswith("flows.py:") and "called gate(" in text for text in reasons)
    client.cancel(run, now=now)
    ends(client, run, "CANCELLED")
    assert client.task(run, "gated").state == "CANCELLED"
    assert diary(tmp_path) == ["a"] + ["cleanup"] * (not now)


def test_a_retry_after_a_cleanup_needs_a_call_to_start_from(client, tmp_path):
    for name in ("a", "b", "b.fails"):
        (tmp_path / name).touch()
    run = ends(client, client.start("gated", {"folder": tmp_path, "names": ["a", "b"]}), "FAILED")
    (tmp_path / "b.fails").unlink()
    with pytest.raises(Refused, match=r"called step\.2 after .* --from step\.1\b"):
        client.retry(run)
    client.retry(run, "step.1")
    ends(client, run, "SUCCEEDED")
    assert diary(tmp_path) == ["a", "b", "cleanup", "b", "cleanup"]


@pytest.mark.parametrize("code", ["suspended", "keeps-process"])
def test_a_waiting_function_is_suspended_unless_it_has_read_a_clock(ground, client, code):
    done = ground.cli("workflow", "apply", str(ground.write("waiting.py", WAITING)))
    assert done.returncode == 0, done.stderr
    run = client.start("waits", {"reads_clock": code == "keeps-process"})

    def reasons(run):
        return {each.code: each.text for task in client.explain(run).tasks for each in task.reasons}

    (child,) = until(lambda: [call.sub_run for call in client.calls(run) if call.sub_run])
    until(lambda: "approval" in reasons(child))
    until(lambda: {"suspended", "keeps-process"} & set(reasons(run)))
    found = reasons(run)
    assert code in found, found
    assert ("it read a clock at waiting.py:" in found[code]) == (code == "keeps-process")
    client.approve(child, "answer")
    assert [each.count for each in ends(client, run, "SUCCEEDED").warnings] == [1]
    task = client.task(run, "waits")
    assert (task.tries, {each.state for each in task.attempts}) == (1, {"SUCCEEDED"})
    lines = ground.cli("run", "logs", run.id, "waits").stdout.splitlines()
    words = sorted(line.split()[-1] for line in lines)
    assert words == ["careful", "exit", "finally", "imported", "x"]


@pytest.mark.raft
def test_no_finished_call_runs_again_after_a_kill_of_the_worker_or_the_leader(tmp_path):
    with site(tmp_path) as cluster:
        cluster.grow()
        cluster.worker("w")
        publish(cluster)
        with cluster.client(60) as client:
            run = client.start("gated", {"folder": tmp_path, "names": ["x", "y", "z"]})
            until((tmp_path / "x.reached").exists)
            cluster.kill("w")
            for warden in cluster.wardens():
                os.kill(warden, signal.SIGKILL)
            cluster.worker("w")
            (tmp_path / "x").touch()
            until((tmp_path / "y.reached").exists, 90)
            cluster.kill(cluster.leader())
            (tmp_path / "y").touch()
            (tmp_path / "z").touch()
            until((tmp_path / "z.reached").exists, 90)
            ends(client, run, "SUCCEEDED")
            assert client.task(run, "gated").attempts[0].state == "LOST"
    assert diary(tmp_path) == ["x", "y", "z", "cleanup"]
