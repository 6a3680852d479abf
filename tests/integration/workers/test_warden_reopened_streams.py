"""A task that opens its stdout or stderr again by a path loses no line."""

import os

import pytest

from tests.integration import warm_house
from tests.integration.workers import test_worker_reuse
from tests.support.processes.warden_ground import ALL_KINDS, interpreter, play

SCRIPT = """
echo 1; echo a >&2
echo 2 > /dev/stdout; echo b > /dev/stderr
echo 3 | tee /dev/stderr
echo 4 > /proc/self/fd/1; echo c > /dev/fd/2
exec 3> /dev/stdout; echo 5; echo 6 >&3
echo 7 | dd of=/proc/$$/fd/1 status=none
seq 50000 > /dev/stdout
"""
OUT = "".join(f"{n}\n" for n in (*range(1, 8), *range(1, 50_001)))
ERR = "a\nb\n3\nc\n"
SOURCE = f"""
def reopen():
    import subprocess, sys
    print("first"); print("first", file=sys.stderr)
    for path in ("/dev/stdout", "/dev/stderr"):
        with open(path, "w") as file:
            file.write("second\\n")
    subprocess.run({SCRIPT!r}, shell=True, check=True)
"""


def assert_whole(ground, n, start=""):
    assert ground.file(n, "err").read_text() == start + ERR
    assert ground.file(n, "out").read_text() == start + OUT


@pytest.mark.rotates("kind")
@pytest.mark.parametrize("kind", ALL_KINDS)
def test_shell(kind, tmp_path):
    async def story(ground):
        ground.sh(1, SCRIPT)
        assert (await ground.ended(1)).stdout == len(OUT)
        assert_whole(ground, 1)

    play(story, tmp_path, kind)


def test_cold_and_warm_python(tmp_path):
    async def story(house):
        for is_warm in (False, True, True):
            end, _ = await house.run("reopen")
            assert await house.is_warm(end.n) == is_warm
            assert_whole(house.ground, end.n, "first\nsecond\n")
            await house.warm_up()

    warm_house.tell(tmp_path, SOURCE, story)


def test_reused_python(tmp_path, monkeypatch):
    async def story(sharing):
        process = await sharing.run("me")
        for _ in range(2):
            await sharing.run("reopen")
            assert_whole(sharing.ground, sharing.n, "first\nsecond\n")
        assert await sharing.run("me") == process

    monkeypatch.setattr(test_worker_reuse, "SOURCE", test_worker_reuse.SOURCE + SOURCE)
    test_worker_reuse.tell(tmp_path, story)


@pytest.mark.parametrize("has_splice", {hasattr(os, "splice"), False})
def test_output_that_cannot_be_written_is_reported(has_splice, tmp_path):
    async def story(ground):
        ground.sh(1, "head -c 300000 /dev/zero")
        end = await ground.ended(1)
        assert (end.exit, end.stdout) == (0, 100_000)
        assert "200000 bytes of stdout: File too large" in end.error
        ground.sh(2, "echo fits")
        assert not (await ground.ended(2)).error

    prelude = "import os, resource; resource.setrlimit(resource.RLIMIT_FSIZE, (100_000, 100_000))"
    prelude += "; sys.dont_write_bytecode = True"
    if not has_splice:
        prelude += "; vars(os).pop('splice', None)"
    play(story, tmp_path, "subreaper", 1, python=interpreter(tmp_path, prelude))


@pytest.mark.rotates("kind")
@pytest.mark.parametrize("kind", ALL_KINDS)
def test_a_filter_that_outlives_its_script_loses_no_line(kind, tmp_path):
    async def story(ground):
        ground.sh(1, "bash -c 'exec > >(sleep 0.02; exec tee /dev/stderr); echo 1; printf 2'")
        assert (await ground.ended(1)).exit == 0
        assert ground.file(1, "out").read_text() == ground.file(1, "err").read_text() == "1\n2"

    play(story, tmp_path, kind)


def test_a_task_that_changes_its_user_may_reopen_its_streams(tmp_path):
    async def story(ground):
        ground.sh(1, "stat -L -c %a /dev/stdout /dev/stderr")
        await ground.ended(1)
        assert ground.file(1, "out").read_text() == "622\n622\n"

    play(story, tmp_path, "subreaper")
