"""A real worker with booked attempts: GPUs, notices, stalls and usage."""

from __future__ import annotations

import asyncio
import json
import shlex
import sys

import pytest

from grampus.domain.run import AttemptState
from grampus.domain.workflow import Resources, Shell
from grampus.protocol import Kill, Sync
from grampus.worker.gpus import monitor, reader_process
from grampus.worker.offer import Offer
from tests.integration.worker_ground import scene
from tests.support.fakes.fake_gpus import FakeGpus
from tests.support.processes.warden_ground import until

ONE = Resources(gpu=1000)
SHOW = "env | grep -E '^(CUDA|OMP|XLA|GRAMPUS_GPU)' > $GRAMPUS_OUTPUT"


def play(folder, story, **offered):
    async def main():
        async with scene(folder, 4, offer=Offer(**offered)) as made:
            await story(made, made.server)

    asyncio.run(main())


@pytest.fixture
def gpus(tmp_path, monkeypatch):
    made = FakeGpus(tmp_path / "gpus", 3)
    for name, text in made.env.items():
        monkeypatch.setenv(name, text)
    for name in ("CUDA_VISIBLE_DEVICES", "OMP_NUM_THREADS"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setattr(monitor, "INTERVAL_S", 0.05)
    return made


async def states(server, *wanted):
    def last():
        return server.loads and tuple(gpu.state for gpu in server.loads[-1].gpus) == wanted

    await server.until(last)
    return server.loads[-1].gpus


async def variables(server, n):
    return json.loads((await server.final(n)).output.data)


def waiting_for(path):
    return f"touch {path}.began; until test -e {path}; do sleep 0.02; done"


def test_attempts_get_their_gpus_and_no_others(tmp_path, gpus):
    async def story(made, server):
        offered = await states(server, "ok", "ok")
        assert [(g.index, g.uuid, g.memory) for g in offered] == [
            (index, gpus.uuids[index], 80 << 30) for index in (1, 2)
        ]
        register = server.registrations[-1]
        assert (register.labels, register.task_memory) == ({"network": "ib"}, 10**9)
        assert register.limits in ("cgroup v2", "cgroup v1", "watched")
        server.assign(1, Shell(SHOW))
        server.assign(2, Shell(SHOW), resources=Resources(cpu=8000, gpu=2000), gpus=gpus.uuids[1:])
        server.assign(3, Shell(SHOW), resources=Resources(gpu=250), gpus=gpus.uuids[2:])
        server.assign(4, Shell("true"), resources=ONE, gpus=gpus.uuids[:1])
        assert (await variables(server, 1))["CUDA_VISIBLE_DEVICES"] == ""
        assert (await variables(server, 2)).items() >= {
            "CUDA_VISIBLE_DEVICES": "1,2",
            "CUDA_DEVICE_ORDER": "PCI_BUS_ID",
            "GRAMPUS_GPUS": ",".join(gpus.uuids[1:]),
            "OMP_NUM_THREADS": "4",
        }.items()
        shared = await variables(server, 3)
        assert (shared["CUDA_VISIBLE_DEVICES"], shared["GRAMPUS_GPU_SHARE"]) == ("2", "0.25")
        returned = await server.final(4)
        assert (returned.state, returned.cause) == (AttemptState.CANCELLED, "worker")
        gpus.set(1, used=30_000)
        await states(server, "foreign", "ok")

    play(tmp_path, story, gpus="1,2", labels={"network": "ib"}, memory=10**9)


def test_no_attempt_starts_once_new_processes_cannot_use_cuda(tmp_path, gpus, monkeypatch):
    async def story(made, server):
        await states(server, "ok", "ok", "ok")
        gpus.set(0, "nocuda")
        server.assign(1, Shell("true"), resources=ONE, gpus=gpus.uuids[:1])
        returned = await server.final(1)
        assert returned.state == AttemptState.CANCELLED
        assert "cuInit returned error 803" in returned.error
        await states(server, "broken", "broken", "broken")
        gpus.set(0)
        server.assign(2, Shell("true"), resources=ONE, gpus=gpus.uuids[:1])
        assert (await server.final(2)).state == AttemptState.SUCCEEDED

    monkeypatch.setattr(monitor, "INTERVAL_S", 600)
    play(tmp_path, story, gpus="all")


def test_odd_figures_are_no_faults_but_events_are(tmp_path, gpus):
    async def story(made, server):
        assert (await states(server, "ok", "ok", "ok"))[2].memory > 0
        for index, state in enumerate(("xid31", "xid48", "reset")):
            gpus.set(index, state)
        assert "Xid 48" in (await states(server, "ok", "broken", "broken"))[1].problem
        for index in range(3):
            gpus.set(index)
        await states(server, "ok", "broken", "ok")

    for index, state in enumerate(("cached", "wsl", "unified")):
        gpus.set(index, state, used=0 if index else 30_000)
    play(tmp_path, story, gpus="all")


def test_a_broken_gpu_and_a_hanging_driver_stop_no_other_attempt(tmp_path, gpus, monkeypatch):
    async def story(made, server):
        gpus.set(0, used=1024, busy=94)
        await states(server, "ok", "ok", "ok")
        await server.until(lambda: server.loads[-1].gpus[0].busy or made.worker._send_health())
        server.assign(1, Shell(waiting_for(tmp_path / "a")), resources=ONE, gpus=gpus.uuids[:1])
        failing = Shell(waiting_for(tmp_path / "b") + "; echo CUDA error >&2; exit 1")
        server.assign(2, failing, resources=ONE, gpus=gpus.uuids[1:2])
        await until(lambda: len(list(tmp_path.glob("*.began"))) == 2, "both run")
        gpus.set(1, "lost")
        (tmp_path / "b").touch()
        lost = await server.final(2)
        assert (lost.state, lost.cause) == (AttemptState.LOST, "gpu")
        assert lost.error == "GPU 1 is broken: GPU is lost (exit code 1: CUDA error)"
        assert (await states(server, "ok", "broken", "ok"))[1].uuid == gpus.uuids[1]
        server.assign(3, Shell(SHOW), resources=ONE, gpus=gpus.uuids[2:])
        assert (await variables(server, 3))["CUDA_VISIBLE_DEVICES"] == gpus.uuids[2]

        monkeypatch.setattr(reader_process, "TIMEOUT_S", 0.3)
        monkeypatch.setattr(reader_process, "FIRST_TIMEOUT_S", 3)
        gpus.set(1, "hang")
        hung = await states(server, "broken", "broken", "broken")
        assert hung[0].problem == "the driver does not respond"
        gpus.set(1)
        (tmp_path / "a").touch()
        done = await server.final(1)
        assert done.state == AttemptState.SUCCEEDED
        assert (done.usage.gpu_busy, done.usage.gpu_memory) == (94, 1 << 30)
        await states(server, "ok", "ok", "ok")

    play(tmp_path, story, gpus="all")


def test_a_notice_comes_before_term_and_survives_a_restart(tmp_path):
    program = f"""import grampus, pathlib, signal, time
here = pathlib.Path({str(tmp_path)!r})
signal.signal(signal.SIGTERM, lambda *_: (here / "term").touch())
assert not grampus.should_stop()
(here / "began").touch()
while not grampus.should_stop(): time.sleep(0.01)
(here / "noticed").touch()
time.sleep(100)"""
    saving = f'touch {tmp_path}/saving; until test -e "$GRAMPUS_STOP"; do sleep 0.02; done'

    async def story(made, server):
        python = Shell(f"exec {sys.executable} -c {shlex.quote(program)}")
        server.assign(1, python, preemptible=600_000, grace=2_000)
        server.assign(2, Shell(saving), preemptible=600_000)
        server.assign(3, Shell(f"touch {tmp_path}/deaf; sleep 100"), preemptible=100)
        for name in ("began", "saving", "deaf"):
            await until((tmp_path / name).exists, name)
        server.send(Kill(server.session, 1, "preempted", True))
        await until((tmp_path / "noticed").exists, "the notice")
        await made.restart()
        server.send(Sync(server.session, 1, 4, [1, 2, 3], [1, 2, 3], [], [1, 2, 3]))
        saved, deaf = await server.final(2), await server.final(3)
        assert (saved.state, saved.cause, saved.exit) == (AttemptState.CANCELLED, "asked", 0)
        assert (deaf.state, deaf.exit) == (AttemptState.CANCELLED, -15)
        assert not (tmp_path / "term").exists()
        server.send(Kill(server.session, 1, "cancelled"))
        killed = await server.final(1)
        assert (killed.error, killed.exit) == ("cancelled", -9)
        assert (tmp_path / "term").exists()
        # The file of an earlier attempt in the slot is no notice.
        server.assign(4, Shell('test -n "$GRAMPUS_STOP" -a ! -e "$GRAMPUS_STOP"'), preemptible=0)
        assert (await server.final(4)).state == AttemptState.SUCCEEDED

    play(tmp_path, story)


def test_stalls_memory_and_usage_are_reported_after_a_restart(tmp_path):
    grow = f"{sys.executable} -S -c 'import time; x = b\"x\" * (80 << 20); time.sleep(%s)'"

    async def story(made, server):
        server.assign(1, Shell("true"))
        quick = await server.final(1)
        assert quick.usage is None or quick.took >= 999
        server.assign(2, Shell("echo once; sleep 100"), stall=1_000)
        server.assign(3, Shell(grow % 1))
        doubled = {
            "resources": Resources(memory=20 * 10**6, max_memory=10**9),
            "memory": 40 * 10**6,
        }
        server.assign(4, Shell(waiting_for(tmp_path / "go") + "; " + grow % 100), **doubled)
        await until((tmp_path / "go.began").exists, "it runs")
        await made.restart()
        (tmp_path / "go").touch()
        stalled, plain, large = [await server.final(n) for n in (2, 3, 4)]
        assert (stalled.state, stalled.cause) == (AttemptState.FAILED, "stall")
        assert stalled.error == "stalled: it wrote no output and no metric for 1s"
        assert (plain.cause, plain.usage.memory_limit) == ("", 0)
        assert 70 << 20 < plain.usage.memory < 120 << 20
        assert plain.usage.cpu_time > 0
        assert (large.state, large.cause) == (AttemptState.FAILED, "memory")
        assert large.error == "ran out of memory: it may use 40 MB"
        assert large.usage.memory_limit == 40 * 10**6

    play(tmp_path, story)
