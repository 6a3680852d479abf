"""Workers from a template join a real server, drain, exit when idle, and are forgotten."""

import signal

import httpx
import psutil
import pytest

from grampus.domain.run import RunState
from tests.support.processes.cluster import site
from tests.support.processes.node import COMMAND, Node, until

pytestmark = pytest.mark.raft

FLOW = """
workflow: GROUP
defaults: {group: GROUP}
tasks:
  first:
    shell: touch GATE.begun; until [ -e GATE ]; do sleep 0.1; done; env; echo last line
  quiet: {shell: "true", after: first}
"""


@pytest.fixture(scope="module")
def ground(tmp_path_factory):
    with site(tmp_path_factory.mktemp("elastic"), "a") as made:
        made.found()
        yield made


def launch(ground, *options):
    name = f"pod{len(ground.workers)}"
    command = [*COMMAND, "worker", "start", "--ephemeral", "--name", "pod", "--slots", "1"]
    ground.workers[name] = Node(ground, [*command, "--join", ground.address("a"), *options], name)
    return ground.workers[name]


def submit(ground, client, group):
    """Starts a run, and gives later workers a token for its group."""
    gate = ground.folder / group
    text = FLOW.replace("GROUP", group).replace("GATE", str(gate))
    (ground.folder / "flows").mkdir(exist_ok=True)
    client.apply(ground.write(f"flows/{group}.yaml", text))
    ground.env["GRAMPUS_JOIN_TOKEN"] = client.reusable_join_token(group).token
    return client.submit(group).id, gate


def get(ground, path):
    token = (ground.folder_of("a") / "token").read_text().strip()
    headers = {"Authorization": f"Bearer {token}"}
    return httpx.get(f"http://{ground.address('a')}{path}", headers=headers, trust_env=False)


def test_a_group_scales_from_zero_and_back_without_repeating_a_task(ground):
    with ground.client() as client:
        run, gate = submit(ground, client, "batch")
        wanted = {"group": "batch", "workers": 1, "slots": 1, "unfit": 0}
        assert get(ground, "/api/v1/demand/batch").json() == wanted
        ground.servers["a"].stop()
        one = launch(ground, "--drain", "5m")
        until(lambda: "retrying" in one.said())
        ground.launch("a").ready()
        one.ready(pattern=r"ready pod-[0-9a-f]{8}\n")
        until(gate.with_suffix(".begun").exists)
        one.process.send_signal(signal.SIGTERM)
        until(lambda: client.workers()[0].draining)
        gate.touch()
        assert one.ended()[0] == 0, one.said()
        assert not client.task(run, "quiet").attempts

        code, said = launch(ground, "--idle-exit", "3s").ended()
        assert (code, "stopping: idle" in said) == (0, True), said
        assert client.wait(run, timeout=30).state is RunState.SUCCEEDED
        assert [len(client.task(run, name).attempts) for name in ("first", "quiet")] == [1, 1]
        logs = "".join(piece.text for piece in client.logs(run))
        assert logs.endswith("last line\n")
        assert "grampus-join" not in logs
        assert client.workers() == []
        assert not list((ground.folder / "tmp").glob("grampus-worker-*"))
        assert 'grampus_demand_workers{group="batch"} 0' in get(ground, "/metrics").text


def test_a_second_signal_ends_the_drain(ground):
    with ground.client() as client:
        run, gate = submit(ground, client, "impatient")
        worker = launch(ground, "--drain", "1h")
        until(gate.with_suffix(".begun").exists)
        worker.process.send_signal(signal.SIGTERM)
        until(lambda: client.workers()[0].draining)
        worker.stop()
        assert [each.state for each in client.task(run, "first").attempts] == ["CANCELLED"]
        assert client.workers() == []


def test_a_wrong_group_and_a_revoked_token_are_refused(ground):
    with ground.client() as client:
        ground.env["GRAMPUS_JOIN_TOKEN"] = client.reusable_join_token("gpu").token
        code, said = launch(ground, "--group", "other").ended()
        assert (code, "for the group gpu, not other" in said) == (2, True), said
        newest = client.join_tokens()[0]
        assert (newest.reusable, newest.used) == (True, None)
        client.revoke_token(newest.id)
        code, said = launch(ground).ended()
        assert (code, "has been removed" in said) == (4, True), said


def test_the_replicas_of_a_killed_worker_end(ground):
    begun = ground.folder / "replica.begun"
    text = f"service: orphan\ngroup: apps\nshell: touch {begun}; sleep 600\n"
    (ground.folder / "apps").mkdir()
    with ground.client() as client:
        client.apply(ground.write("apps/orphan.yaml", text))
        ground.env["GRAMPUS_JOIN_TOKEN"] = client.reusable_join_token("apps").token
    worker = launch(ground)
    until(begun.exists)
    descendants = psutil.Process(worker.process.pid).children(recursive=True)
    assert descendants
    worker.process.kill()
    until(lambda: not {each.pid for each in descendants} & set(ground.processes()))


def test_a_worker_whose_folder_is_deleted_exits_so_that_it_gets_replaced(ground):
    with ground.client() as client:
        ground.env["GRAMPUS_JOIN_TOKEN"] = client.reusable_join_token("cleaned").token
    before = set(ground.tmp.glob("grampus-worker-*"))
    worker = launch(ground).ready(pattern=r"ready pod-[0-9a-f]{8}\n")
    (folder,) = set(ground.tmp.glob("grampus-worker-*")) - before
    folder.rename(ground.folder / "deleted")
    code, said = worker.ended()
    assert code != 0
    assert "the folder of this ephemeral worker has been deleted" in said
