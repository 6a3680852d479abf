"""Two supervisors with their own disks, whose engine is a shell script."""

import os
import subprocess
import sys
import tempfile
from contextlib import ExitStack
from pathlib import Path

import msgspec
import pytest

from grampus.tasks.engines.keys import make_certificate
from grampus.tasks.engines.member import Member, Place, Started
from tests.support.ports import free_port
from tests.support.waiting import PATIENCE

SUPERVISOR = """
import os, runpy, sys, types
from grampus.system import landlock, syscalls
from grampus.tasks.engines.member import Program

script, *own_disks = sys.argv[1:]
if own_disks:
    syscalls.unshare_mounts()
for disk in own_disks:
    syscalls.mount("none", disk, "tmpfs", 0)
landlock.abi_version = lambda: 0
argv = ["sh", "-c", script]
sys.modules["grampus.tasks.engines.script"] = types.SimpleNamespace(
    configure=lambda member: {"HEAD": member.head},
    programs=lambda member: [Program("the script", argv, "ready", is_logged=True)],
)
runpy.run_module("grampus.tasks.engines.supervisor", run_name="__main__")
"""
READY = "echo ready; exec sleep 600"


@pytest.fixture
def tmp_path():
    """The usual one may be in /dev/shm, where mounts don't count as disks."""
    with tempfile.TemporaryDirectory(dir="/tmp") as folder:
        yield Path(folder)


@pytest.fixture
def start(tmp_path):
    if subprocess.run(["unshare", "-rm", "true"]).returncode:
        pytest.skip("This machine forbids user namespaces")
    pair = f"127.0.0.1:{free_port()}", "127.0.0.2:1"
    for name in ("0", "1", "work", "other", "home"):
        (tmp_path / name).mkdir()

    def start(rank, script, folder="work", members=pair, **variables):
        scratch, work, home = (str(tmp_path / x) for x in (str(rank), folder, "home"))
        place = Place(
            folder=work, scratch=scratch, cpus=1, memory=1, certificate=make_certificate("a"),
            members=members, rank=rank,
        )  # fmt: skip
        command = [sys.executable, "-c", SUPERVISOR, script, *[work, home] * rank]
        pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
        process = subprocess.Popen(
            command,
            start_new_session=True,
            cwd=scratch,
            env=os.environ | {"HOME": home} | variables,
            bufsize=0,
            **pipes,
        )
        stack.callback(stack.enter_context(process).terminate)
        member = Member(engine="script", place=place, secret="a", cwd=work)
        process.stdin.write(msgspec.json.encode(member) + b"\n")
        return process

    with ExitStack() as stack:
        yield start


def read_start(supervisor):
    return msgspec.json.decode(supervisor.stdout.readline(), type=Started)


def stop(supervisor):
    return supervisor.communicate(timeout=PATIENCE)[1].decode()


def test_a_helper_starts_after_the_head_and_its_stray_file_is_named(start, tmp_path):
    head = start(0, f"sleep 0.3; echo $HEAD > {tmp_path}/head; {READY}")
    helper = start(1, f"grep -x $HEAD {tmp_path}/head > ~/rows || exit; {READY}")
    assert read_start(head).variables["HEAD"].startswith("127.0.0.1:")
    assert f"wrote {tmp_path}/home/rows, which the other members can't see" in stop(head)
    assert "ENGINE_LOCAL_PATHS" in stop(helper)


@pytest.mark.parametrize("is_lost", [True, False])
def test_a_helper_that_is_lost_just_before_the_success_is_named(start, is_lost):
    head, helper = start(0, READY), start(1, READY)
    assert not read_start(head).error
    if is_lost:
        helper.terminate()
        helper.wait(PATIENCE)
    head.stdin.write(b"\n")
    assert ("the others take over its work" in stop(head)) == is_lost


def test_a_helper_works_in_the_time_zone_of_member_0(start):
    head = start(0, READY, TZ="JST-9")
    helper = start(1, f"test $(date -d @0 +%H) = 09 || exit; {READY}", TZ="EST5")
    assert not read_start(head).error
    assert not read_start(helper).error


def test_a_helper_that_cannot_guard_its_disks_is_named(start, tmp_path):
    (tmp_path / "home/work").mkdir()
    head = start(0, READY, folder="home/work")
    start(1, READY, folder="other")
    assert "allow user namespaces" in read_start(head).unshared
    assert "neither user namespaces nor Landlock" in stop(head)


def test_without_a_worker_a_dead_engine_is_only_reported(start, tmp_path):
    os.mkfifo(tmp_path / "go")
    head = start(0, f"echo ready; cat {tmp_path}/go; exit 3", members=())
    assert not read_start(head).error
    (tmp_path / "go").write_text("")
    assert head.wait(PATIENCE) == 69
    assert "grampus: the script ended with exit code 3" in stop(head)
