"""Gangs on real workers: members meet at their ports, fail together, and keep their checkpoints."""

import os
import re
import shutil
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

import httpx
import pytest

from tests.acceptance.crew import WorkerProcess, credential, node_at
from tests.support.ports import free_port
from tests.support.processes.node import Ground, until

ROOT = Path(__file__).parents[3]
#: In the first attempt, member 1 fails after the two have met, while member 0 goes on.
FLOW = """
import os, socket, time
from grampus import context, task, workflow


@task(nodes=2, checkpoints=True, retry={"max": 1, "delay": "0s"}, grace="0s")
def train() -> list[str]:
    me, address = context(), (os.environ["MASTER_ADDR"], int(os.environ["MASTER_PORT"]))
    print("member", me.rank, "of", me.nodes, flush=True)
    if me.rank == 0:
        with socket.create_server(address) as server:
            assert server.accept()[0].recv(100) == b"%d" % me.fencing_token
        time.sleep(600 if me.attempt == 1 else 0)
        return sorted(os.listdir(me.checkpoints))
    (me.checkpoints / f"step-{me.attempt}").touch()
    while (peer := socket.socket()).connect_ex(address):
        time.sleep(0.02)
    peer.sendall(b"%d" % me.fencing_token)
    assert me.attempt > 1, "a bad batch"
    return []


@workflow
def gang():
    train()
"""
#: Member 1 waits in silence for member 0, which has exited.
EARLY_EXIT = """
workflow: early
tasks:
  train: {shell: '[ $GRAMPUS_RANK = 0 ] || sleep 600', nodes: 2, stall: 2s}
"""
#: Only member 1 keeps anything in `late`.
SHARDS = """
workflow: shards
tasks:
  write:
    shell: mkdir out; cd out; echo $RANK >part-$RANK; echo same >config; echo log$RANK >../log
    nodes: 2
    files: [out]
  late: {shell: '[ $RANK = 0 ] || echo late >late', nodes: 2, files: [late, typo]}
  read: {shell: 'cat {{ tasks.write.files }}/out/* $(find {{ tasks.late.files }} -type f)'}
"""


@contextmanager
def two_workers(folder, **settings):
    """Yields a ground with a node and one more worker, which share a checkpoint directory."""
    ground, port = Ground(folder), free_port()
    ground.env |= {"GRAMPUS_CHECKPOINT_DIR": str(folder / "shared"), **settings}
    started = []
    try:
        started.append(node_at(ground, port).ready())
        ground.url = started[0].url
        started.append(WorkerProcess(ground, "w2", port, "--token-file", str(credential(ground))))
        started[-1].ready()
        yield ground
    finally:
        for each in started:
            each.kill()
        ground.kill_all()


def test_members_meet_and_restart_together_from_their_checkpoints(tmp_path):
    with two_workers(tmp_path) as ground, ground.client() as client:
        run = client.wait(client.start(ground.write("gang.py", FLOW)), timeout=90)
        assert run.state == "SUCCEEDED", run.reason
        assert client.result(run, "train") == ["step-1", "step-2"]
        (train,) = client.tasks(run)
        assert {member.worker for member in train.members} == {"n1", "w2"}
        stopped = train.attempts[0]
        assert (stopped.state, stopped.cause, train.tries) == ("CANCELLED", "gang", 2)
        assert "train.1 on" in stopped.error
        assert "a bad batch" in "".join(piece.text for piece in client.logs(run, "train.1"))
        printed = {piece.task for piece in client.logs(run) if "member" in piece.text}
        assert printed == {"train", "train.1"}
        shown = ground.cli("run", "show", run.id).stdout
        assert "train.0" in shown
        assert "train.1" in shown

        (folder,) = (tmp_path / "shared").glob(f"*/{run.id}")
        client.delete(run)
        until(lambda: not folder.exists())

        run = client.start(ground.write("early.yaml", EARLY_EXIT))
        until(lambda: "waits for train.1" in str(client.explain(run)), every=0.2)
        assert client.wait(run, timeout=90).state == "FAILED"
        assert re.match(r"train\.1 on \w+: stalled", client.task(run, "train").reason)

        script = "[ $GRAMPUS_ATTEMPT = 2 ] || { [ $RANK = 1 ] && exit 3; exec sleep 600; }"
        flags = ("--no-folder", "--nodes", "2", "--retry", "1")
        done = ground.cli("submit", *flags, "--", "sh", "-c", script)
        assert "attempt 1 FAILED (job.1): exit code 3" in done.stderr

        script = 'cd "$GRAMPUS_CHECKPOINTS"; echo step >>$RANK; echo $(cat $RANK)'
        assert ground.cli("submit", *flags, "--checkpoints", "sh", "-c", script).returncode == 0
        done = ground.cli("submit", "--no-folder", "--resume", "last")
        assert (done.returncode, done.stdout.count("step step\n")) == (0, 2), done.stderr

        check_files_of_all_members(ground, client, tmp_path)


def check_files_of_all_members(ground, client, folder):
    script = "echo $RANK | tee log >part-$RANK.csv"
    done = ground.cli("submit", "--no-folder", "--nodes", "2", "--", "sh", "-c", script)
    assert "kept 3 files" in done.stderr
    assert "different versions of log," in done.stderr
    done = ground.cli("run", "files", "last", "--to", str(folder / "res"))
    saved = {each.name: each.read_text() for each in (folder / "res").iterdir()}
    assert saved == {"log": "0\n", "part-0.csv": "0\n", "part-1.csv": "1\n"}
    assert "job.1 --to DIR" in done.stderr

    def check(run):
        run = client.wait(run, timeout=90)
        log = "".join(piece.text for piece in client.logs(run, "read"))
        assert log.split() == ["same", "0", "1", "late"], run.reason
        assert [each.name for each in client.files(run, "late").items] == ["late"]
        assert len(client.files(run, "write.0").items) == 3
        unmatched = "typo: no file in the task's folder matches"
        assert client.files(run, "late").left_out == [unmatched]
        assert [each.text for each in run.warnings] == [f"did not keep {unmatched}"]
        headers = {"Authorization": f"Bearer {(ground.data / 'token').read_text().strip()}"}
        listing = httpx.get(f"{ground.url}/api/v1/runs/{run.id}/tasks/write/files", headers=headers)
        assert httpx.get(ground.url + listing.json()["items"][-1]["url"]).text == "log1\n"
        return run

    clashing = ground.write("clash.yaml", SHARDS.replace("../log", "log"))
    assert "different versions of out/log," in client.start(clashing, wait=True).reason
    first = check(client.start(ground.write("shards.yaml", SHARDS)))
    ground.cli("run", "debug", first.id, "read", "--to", str(folder / "case"))
    assert (folder / "case/inputs/write/out/part-1").exists()
    second = check(client.rerun(first, "read"))
    client.delete(first)
    third = client.wait(client.rerun(second, "read"), timeout=90)
    assert third.state == "SUCCEEDED"
    assert "only the files of member 0 of write are left" in str(third.warnings)


@pytest.mark.peers
@pytest.mark.timeout(900)
def test_a_dask_cluster_as_a_gang(tmp_path):
    with two_workers(tmp_path) as ground, ground.client() as client:
        run = client.wait(client.start(ROOT / "examples/gangs/dask_cluster.py"), timeout=800)
        log = "".join(piece.text for piece in client.logs(run))
        assert run.state == "SUCCEEDED", log
        assert "Dask is ready on 2 nodes" in log
        assert client.result(run, "estimate_pi") == pytest.approx(3.14, abs=0.01)


@pytest.mark.peers
@pytest.mark.raft
@pytest.mark.timeout(1_500)
def test_pytorch_ends_with_the_same_weights_whatever_happens(tmp_path):
    run_alone("tests.acceptance.torch_gang", tmp_path)


@pytest.mark.peers
@pytest.mark.timeout(1_500)
@pytest.mark.parametrize("heading", ["Lightning", "The Hugging Face Trainer", "Accelerate"])
def test_the_guides_lines_join_a_gang_and_resume_also_on_one_node(tmp_path, heading):
    torchrun = Path(find_torchrun())
    packages = ("lightning", "accelerate", "transformers")
    if not all(any(torchrun.parents[1].glob(f"lib/*/site-packages/{name}")) for name in packages):
        pytest.skip(f"needs more beside torchrun: pip install {' '.join(packages)}")
    run_alone("tests.acceptance.torch_frameworks", tmp_path, torchrun, heading)


def find_torchrun():
    torchrun = shutil.which(os.environ.get("TORCHRUN", "torchrun"))
    if torchrun is None:
        pytest.skip("needs PyTorch: pip install torch, and set TORCHRUN to the path of torchrun")
    return torchrun


def run_alone(module, *arguments):
    """PyTorch listens at all addresses, so all of it runs in a network of its own."""
    torchrun = find_torchrun()
    alone = [
        "unshare",
        "-n" if os.getuid() == 0 else "-rn",
        "sh",
        "-c",
        'ip link set lo up && "$@"',
    ]
    if not shutil.which("unshare") or subprocess.run([*alone, "sh", "true"]).returncode:
        pytest.skip("needs `unshare` and `ip`, and the right to make a network namespace")
    done = subprocess.run(
        [*alone, "sh", sys.executable, "-m", module, *arguments],
        cwd=ROOT,
        env=os.environ | {"PATH": f"{os.environ['PATH']}:{os.path.dirname(torchrun)}"},
        capture_output=True,
        text=True,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    print(done.stdout)
