"""What a user sees when a result or the files of a workflow were lost with a disk."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from grampus.domain.run import RunState
from grampus.sdk.client import Client
from tests.support.processes.cluster import site
from tests.support.processes.node import Ground, until

#: `go` waits until the test has removed the result of `rows`.
FLOW = """
from grampus import shell, task, workflow


@task
def rows() -> list[str]:
    return ["x" * 1000] * 40


@task
def count(found: list[str]) -> int:
    return len(found)


@task
def size(row: str) -> int:
    return len(row)


@workflow(on_failure="continue")
def lost(flag: str):
    found = rows()
    go = shell("until [ -e {{ params.flag }} ]; do sleep 0.05; done", name="go", after=found)
    count.options(after=go)(found)
    size.options(after=go).map(found)
    shell("true", name="check", after=go, when="{{ tasks.rows.output | length > 3 }}")
"""


@pytest.fixture(scope="module")
def ground(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Ground]:
    ground = Ground(tmp_path_factory.mktemp("lost"))
    with ground.up(slots=4):
        yield ground


@pytest.fixture
def client(ground: Ground) -> Iterator[Client]:
    with ground.client(timeout=30) as client:
        yield client


def blobs(ground: Ground) -> set[Path]:
    return set((ground.data / "blobs").glob("??/*"))


def advice(text: str) -> list[str]:
    """Returns the arguments of the command that an error recommends."""
    (command,) = re.findall(r"grampus (run retry .*)$", text)
    return str(command).split()


def test_tasks_that_need_a_lost_result_fail_and_say_what_to_run(
    ground: Ground, client: Client
) -> None:
    client.apply(ground.write("lost.py", FLOW))
    before, flag = blobs(ground), ground.folder / "flag"
    run = client.submit("lost", {"flag": str(flag)}).id
    until(lambda: {t.name: t.state for t in client.tasks(run)}["go"] == "RUNNING")
    (result,) = blobs(ground) - before
    result.unlink()
    flag.touch()
    assert client.wait(run, 60).state == RunState.FAILED
    failed = {task.name: task.reason for task in client.tasks(run) if task.state == "FAILED"}
    assert set(failed) == {"count", "size", "check"}
    for reason in failed.values():
        assert "the output of rows is lost" in reason
        assert advice(reason) == ["run", "retry", run, "--from", "rows"]
    done = ground.cli(*advice(failed["count"]), "--wait")
    assert done.returncode == 0, done.stderr
    assert client.result(run, "count") == 40
    assert client.result(run, "size") == [1000] * 40


def test_a_run_whose_files_are_lost_goes_on_after_they_were_published_again(
    ground: Ground, client: Client
) -> None:
    before = blobs(ground)
    file = ground.write("other.py", FLOW.replace("def lost", "def other"))
    client.apply(file)
    for blob in blobs(ground) - before:
        blob.unlink()
    (ground.folder / "open").touch()
    run = client.submit("other", {"flag": str(ground.folder / "open")}).id
    assert client.wait(run, 60).state == RunState.FAILED
    reason = next(task.reason for task in client.tasks(run) if task.name == "rows")
    assert "the files of version 1 of other are lost" in reason
    assert "with grampus workflow apply" in reason
    assert ground.cli("workflow", "apply", str(file)).returncode == 0
    assert ground.cli(*advice(reason), "--wait").returncode == 0


PARTS = """
from pathlib import Path
from time import sleep

from grampus import task, workflow


@task
def part(number: int, flag: str) -> list[str]:
    while number and not Path(flag).exists():
        sleep(0.05)
    return [str(number) * 1000] * 40


@workflow
def parts(flag: str):
    part.map([0, 1], flag=flag)
"""


def test_a_run_does_not_succeed_without_the_results_of_its_last_map(
    ground: Ground, client: Client
) -> None:
    client.apply(ground.write("parts.py", PARTS))
    before, flag = blobs(ground), ground.folder / "parts"
    run = client.submit("parts", {"flag": str(flag)}).id
    # Until the server knows that the element has ended, its worker would store the result again.
    until(lambda: (of := client.tasks(run)[0].elements) and of.done == 1)
    (result,) = blobs(ground) - before
    result.unlink()
    flag.touch()
    assert client.wait(run, 60).state == RunState.FAILED
    (task,) = client.tasks(run)
    assert "the output of part is lost" in task.reason
    done = ground.cli(*advice(task.reason), "--wait")
    assert done.returncode == 0, done.stderr
    assert [rows[0][0] for rows in client.result(run, "part")] == ["0", "1"]


PAIR = """
from grampus import shell, task, workflow


@task(group="maker")
def rows() -> list[str]:
    return ["x" * 1000] * 40


@task(group="user")
def count(found: list[str]) -> int:
    return len(found)


@workflow
def pair(flag: str):
    found = rows()
    wait = "until [ -e {{ params.flag }} ]; do sleep 0.05; done"
    count.options(after=shell(wait, name="go", group="maker", after=found))(found)
"""


@pytest.mark.raft
def test_a_server_gets_a_lost_result_back_from_the_worker_that_made_it(tmp_path: Path) -> None:
    with site(tmp_path, "a") as one:
        one.found()
        for name in ("maker", "user"):
            one.worker(name, "--group", name)
        with one.client(timeout=60) as client:
            client.apply(one.write("pair.py", PAIR))
            run = client.submit("pair", {"flag": str(tmp_path / "flag")}).id
            until(lambda: {t.name: t.state for t in client.tasks(run)}["go"] == "RUNNING")
            blobs = one.folder_of("a").glob("blobs/??/*")
            (result,) = (blob for blob in blobs if blob.stat().st_size > 40_000)
            result.unlink()
            (tmp_path / "flag").touch()
            assert client.wait(run, 60).state == RunState.SUCCEEDED
            assert client.result(run, "count") == 40
            assert result.exists()


@pytest.mark.raft
def test_a_map_waits_for_the_only_server_that_has_a_result(tmp_path: Path) -> None:
    with site(tmp_path) as three:
        three.grow()
        three.worker("maker")
        with three.client(timeout=60) as client:
            client.apply(three.write("parts.py", PARTS))
            run = client.submit("parts", {"flag": str(tmp_path / "flag")}).id

            def copies() -> list[Path]:
                found = tmp_path.glob("*/blobs/??/*")
                return [blob for blob in found if blob.stat().st_size > 40_000]

            until(lambda: len(copies()) == 4)
            away = three.others(three.leader())[0]
            three.kill(away)
            for copy in copies():
                if not copy.is_relative_to(three.folder_of(away)):
                    copy.unlink()
            (tmp_path / "flag").touch()
            until(lambda: f"could not be asked: {away}" in str(client.explain(run)))
            assert client.run(run).state == RunState.RUNNING
            three.launch(away).ready()
            assert client.wait(run, 60).state == RunState.SUCCEEDED
            assert [rows[0][0] for rows in client.result(run, "part")] == ["0", "1"]


LARGE = """workflow: large
tasks:
  rows:
    shell: "printf '{\\"text\\": \\"%040000d\\"}' 7 > $GRAMPUS_OUTPUT"
"""


@pytest.mark.raft
def test_a_client_of_a_follower_gets_a_result_that_only_a_worker_has(tmp_path: Path) -> None:
    with site(tmp_path) as three:
        three.grow()
        three.worker("maker")
        with three.client(timeout=60) as client:
            client.apply(three.write("large.yaml", LARGE))
            run = client.submit("large").id
            assert client.wait(run, 60).state == RunState.SUCCEEDED
        copies = [c for c in tmp_path.glob("[abc]/blobs/??/*") if c.stat().st_size > 40_000]
        assert len(copies) >= 2
        for copy in copies:
            copy.unlink()
        leader = three.leader()
        with three.client(timeout=60, servers=three.others(leader) + leader) as client:
            assert client.result(run, "rows")["text"].endswith("07")
