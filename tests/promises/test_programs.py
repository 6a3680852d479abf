"""The programs of the previous release work together with today's: commands and clients with
servers, workers with servers, and servers with each other while a cluster is upgraded.

The programs of a release run with the interpreter and the libraries of today.
"""

from __future__ import annotations

import asyncio
import os
import re
import signal
import sys
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from grampus.ledger.versions import RELEASED, newest
from grampus.rpc.address import host_and_port
from grampus.storage.data_folder import ENTROPY, WORKER_PARTS, DataFolder
from grampus.worker.joining import ensure_joined
from tests.acceptance.cluster.test_upgrade import Upgraded, Writers
from tests.promises.make_folders import PYTHON, YAML
from tests.promises.releases import NEWEST, install, unpack_program
from tests.promises.rolling_work import RollingWork
from tests.support.processes.cluster import Site
from tests.support.processes.node import COMMAND, Ground, until

pytestmark = pytest.mark.raft
#: Its workers and wardens are refused.
BEFORE_THE_NEWEST = "6ac7642"

PROGRAM = """
import asyncio, os, sys

from grampus import Client
from grampus.clock import SystemClock
from grampus.cluster.client import ClusterClient
from grampus.protocol import PROTOCOL_VERSION, Hello

address, name, cluster, credential = sys.argv[1:]
with Client() as client:
    run = client.wait(client.submit("letters", {"name": "Ann"}).id, 60)
    (line,) = client.logs(run.id, "count")
    print(run.state, client.result(run.id, "count"), line.text.strip())
    print([each.id for each in client.runs("letters", limit=1)] == [run.id])
    client.kv.put("/app/colour", "blue")
    print(client.kv.get("/app/colour").value, [key.key for key in client.kv.range("/app/")])


async def main():
    host, port = address.split(":")
    hello = Hello(PROTOCOL_VERSION, "keys", "worker", name, cluster, credential)
    async with asyncio.TaskGroup() as tasks:
        client = ClusterClient([(host, int(port))], lambda: hello, SystemClock(), os.urandom, tasks)
        session = await client.open_session("backup", ttl=10_000)
        token = await session.lock("backup", patience=60)
        await session.put(b"/backup/where", b"host-7", ephemeral=True)
        print(token > 0, session.lives)
        async for piece in client.watch(b"/backup/", 1):
            if piece.facts:
                print({change.key for fact in piece.facts for change in fact.changes})
                break
        await session.unlock("backup")
        print("unlocked", flush=True)
        os._exit(0)  # The client runs until its task group is cancelled.


asyncio.run(main())
"""


@pytest.fixture(scope="module")
def programs(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Returns a folder for the programs of releases."""
    return tmp_path_factory.mktemp("programs")


def python_of(programs: Path, release: str) -> list[str]:
    """Returns the command that runs Python with the program of a release."""
    return ["env", f"PYTHONPATH={unpack_program(release, programs)}", sys.executable]


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    """A server and a worker of today."""
    made = Site(tmp_path_factory.mktemp("site"), "a")
    try:
        made.found("a")
        made.worker("w")
        prepare(made)
        yield made
    finally:
        made.end()


def prepare(site: Site) -> None:
    """Writes the files that the commands use, and says where the servers are."""
    site.write("letters.py", PYTHON)
    site.write("flows.yaml", YAML)
    site.env["GRAMPUS_SERVER"] = ",".join(f"http://{site.address(name)}" for name in site.servers)
    site.env["GRAMPUS_TOKEN_FILE"] = str(site.folder_of("a") / "token")


def ask(site: Site, command: str, code: int = 0) -> str:
    """Returns what a command has printed."""
    done = site.cli(*command.format(folder=site.folder).split())
    assert done.returncode == code, (command, done.stdout, done.stderr)
    return done.stdout


def use_commands(site: Site) -> None:
    assert ask(site, "workflow apply {folder}/letters.py") == "letters 1\n"
    assert ask(site, "workflow apply {folder}/flows.yaml") == "yearly 1\nbroken 1\ngate 1\n"
    run = ask(site, "run start letters -p name=Zoe --wait").strip()
    assert "counting hello" in ask(site, f"run logs {run} count")
    assert ask(site, f"run result {run} count").strip() == "5"
    failed = ask(site, "run start broken --wait", code=1).strip()
    assert "exit code 3" in ask(site, f"run explain {failed}")
    first, second = ask(site, "run list").splitlines()[1:3]
    assert first.split()[:4] == [failed, "broken", "v1", "FAILED"]
    assert second.split()[:4] == [run, "letters", "v1", "SUCCEEDED"]
    ask(site, "kv put /x 7")
    assert ask(site, "kv get /x") == "7"
    assert "0 0 1 1 * Europe/Paris" in ask(site, "schedule list")


def test_commands_of_a_release_work_with_a_server_of_today(site: Site, programs: Path) -> None:
    site.base_command = [*python_of(programs, NEWEST), "-m", "grampus.cli.main"]
    use_commands(site)


def test_a_python_program_of_a_release_works_with_a_server_of_today(
    site: Site, programs: Path
) -> None:
    """`Client` speaks HTTP, `ClusterClient` as workers do."""
    python = python_of(programs, NEWEST)
    site.base_command = [*python, "-m", "grampus.cli.main"]
    ask(site, "workflow apply {folder}/letters.py")
    # Servers listen for nodes at the next port.
    address = f"127.0.0.1:{site.ports['a'] + 1}"
    token = Path(site.token("worker")).read_text()
    name = "app"
    with DataFolder.open(
        site.folder / name, machine="", entropy=os.urandom(ENTROPY), parts=WORKER_PARTS
    ) as folder:
        joining = ensure_joined(folder, name, [host_and_port(address)], token, os.urandom(32))
        access = asyncio.run(joining)
    site.base_command = python
    program = site.write("program.py", PROGRAM)
    done = site.cli(str(program), address, name, access.cluster, access.credential)
    assert done.stdout.splitlines() == [
        "SUCCEEDED 5 counting hello", "True", "b'blue' ['/app/colour']", "True True",
        "{b'/backup/where'}", "unlocked",
    ], done.stderr  # fmt: skip


RECORDED = """
import os
from datetime import date
from importlib.util import find_spec
from pathlib import Path
from grampus import task, workflow

class Bad(Exception):
    pass

@task
def make():
    Path("file").write_text("content")
    return Path("file"), bytes(2_000_000), {"a", "b"}

@task
def check(flag):
    if not os.path.exists(flag):
        raise Bad("missing")

@task
def same(value):
    return value

@workflow
def called(day: date):
    return same(day.year)

@workflow(dynamic=True)
def recorded(flag: str):
    print("earlier release" if find_spec("grampus.sdk.publishing.final_form") else "today")
    made = make()
    file = same(made)[0]
    try:
        check("/nowhere")
    except Bad as error:
        caught = same([error, file, made[0]])[0]
    year = called(date(2024, 1, 2))
    check(flag)
    return [file.read_text(), str(caught), year]
"""


def test_the_calls_that_a_release_has_recorded_are_replayed(tmp_path: Path, programs: Path) -> None:
    ground, flag = Ground(tmp_path), tmp_path / "flag"
    today = ground.base_command
    ground.base_command = [
        install(unpack_program(NEWEST, programs), tmp_path / "venv"),
        *COMMAND[1:],
    ]
    node = ground.start(slots=1)
    try:
        node.ready()
        with ground.client(60) as client:
            until(lambda: client.cluster().apply_version == RELEASED)
            done = ground.cli("workflow", "apply", str(ground.write("recorded.py", RECORDED)))
            assert done.returncode == 0, done.stderr
            run = client.start("recorded", {"flag": str(flag)}, wait=True)
            assert client.task(run, "check.1").state == "FAILED"
            assert any("earlier release" in line.text for line in client.logs(run, "recorded"))
        node.stop()
    finally:
        node.kill()
        ground.kill_all()
    flag.touch()
    ground.base_command = today
    with ground.up(slots=1), ground.client(60) as client:
        client.retry(run)
        assert client.wait(run).state == "SUCCEEDED", client.task(run, "recorded").reason
        assert client.result(run, "recorded") == ["content", "missing", 2024]


@pytest.fixture
def upgraded(tmp_path: Path) -> Iterator[Upgraded]:
    made = Upgraded(tmp_path, "abc")
    try:
        yield made
    finally:
        made.end()


@pytest.mark.timeout(900)
def test_a_cluster_goes_from_a_release_to_today_without_a_stop(
    upgraded: Upgraded, programs: Path, request: pytest.FixtureRequest
) -> None:
    """The first upgraded server goes back once. The worker keeps the program of the release."""
    released = [*python_of(programs, NEWEST), *COMMAND[1:]]
    upgraded.three(released)
    prepare(upgraded)
    with upgraded.client() as client:
        until(lambda: client.cluster().apply_version == RELEASED)
    upgraded.worker("w", prefix=released[:-3])
    # Commands of today, and servers of the release.
    ask(upgraded, "workflow apply {folder}/letters.py")
    run = ask(upgraded, "run start letters --wait").strip()
    assert "counting hello" in ask(upgraded, f"run logs {run} count")
    ask(upgraded, "kv put /x 7")
    writers, load = Writers(upgraded, 3), ExitStack()
    request.addfinalizer(load.close)
    load.enter_context(writers.at_work())
    lasting = load.enter_context(upgraded.client(60, servers="abc"))
    work = RollingWork(upgraded, lasting, released)
    lock = load.enter_context(lasting.kv.lock("upgrade", ttl=60))
    for name, command in (
        ("a", COMMAND), ("a", released), ("a", COMMAND), ("b", COMMAND), ("c", COMMAND),
    ):  # fmt: skip
        with upgraded.client() as client:
            assert client.cluster().apply_version == RELEASED
            run = client.submit("letters").id
        work.check_and_load()
        upgraded.servers[name].stop()
        upgraded.begin(name, command).ready(within=300)
        upgraded.settled(3)
        with upgraded.client() as client:
            assert client.wait(run, 60).state == "SUCCEEDED"
    with upgraded.client() as client:
        until(lambda: client.cluster().apply_version == newest())
        assert client.wait(client.submit("letters").id, 60).state == "SUCCEEDED"
        work.check_after_the_raise()
        assert client.holders.lock("upgrade").holder.token == lock.token
        load.close()
        for key, number in writers.done.items():
            assert int(client.kv.get(key).value) >= number > 0
    until(lambda: upgraded.equal("abc"))


def test_a_worker_from_before_the_previous_release_is_refused(site: Site, programs: Path) -> None:
    older = site.launch_worker("older", prefix=python_of(programs, BEFORE_THE_NEWEST)[:-1])
    until(lambda: "from before 0.8: stop it without --detach" in older.said())
    older.kill()
    with site.client() as client:
        assert "older" not in [each.name for each in client.workers()]


def test_a_node_says_how_to_end_the_tasks_of_an_older_warden(
    tmp_path: Path, programs: Path
) -> None:
    ground = Ground(tmp_path)
    today, ground.base_command = (
        ground.base_command,
        [*python_of(programs, BEFORE_THE_NEWEST), *COMMAND[1:]],
    )
    node = ground.start(slots=1)
    try:
        node.ready()
        ground.cli("workflow", "apply", str(ground.write("flows.yaml", YAML)))
        with ground.client(60) as client:
            run = client.submit("gate").id
            until(lambda: client.tasks(run)[0].state == "RUNNING")
        node.kill()
        ground.base_command = today
        code, said = (node := ground.start(slots=1)).ended()
        node.kill()
        assert code != 0
        os.kill(int(re.search(r"from before 0.8 .* `kill (\d+)`", said)[1]), signal.SIGTERM)
        until(lambda: not ground.wardens())
        node = ground.start(slots=1).ready()
        (ground.tmp / "go").touch()
        with ground.client(60) as client:
            assert client.wait(run, 60).state == "SUCCEEDED"
            assert len(client.task(run, "wait").attempts) == 2
    finally:
        node.kill()
        ground.kill_all()
