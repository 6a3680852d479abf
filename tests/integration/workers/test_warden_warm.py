"""Python attempts in forks of a prepared process: as contained and fresh as others."""

from __future__ import annotations

import asyncio
import importlib.util
import os
import sqlite3
from pathlib import Path

import pytest

from grampus.worker.process.warden_messages import Started
from tests.integration.warm_house import FAMILY, SPARE, House, family, tell
from tests.support.processes.warden_ground import until


def test_third_attempt_starts_warm_with_the_same_result(tmp_path: Path) -> None:
    source = """
import os, sys, atexit, random
from grampus.sdk.context import context
atexit.register(lambda: print("at exit"))
print("imported")
def look():
    print("out"); print("err", file=sys.stderr)
    here = context()
    return [here.run, here.task, here.attempt, here.fencing_token, os.getcwd(), sys.argv,
            os.environ["GRAMPUS_ATTEMPT"], sorted(map(int, os.listdir("/proc/self/fd")))[:-1],
            os.getsid(0) == os.getpid(), os.read(0, 1).decode(), sys.stdout.line_buffering]
def chance(): return random.random()
def fail(): raise ValueError("bad month")
def leave(): sys.exit(7)
"""

    async def story(house: House) -> None:
        cold, first = await house.run("look")
        await house.warm_up()
        n = house.start("look")
        warm, second = await house.ground.ended(n), house.result(n)
        assert await house.is_warm(n)
        assert (warm.cause, warm.exit) == (cold.cause, cold.exit) == ("exit", 0)
        assert isinstance(first, list)
        assert isinstance(second, list)
        assert second[2:4] == [n, 1000 + n]
        assert second[6] == str(n)
        for i in (2, 3, 6):
            first[i] = second[i]
        assert first == second
        assert house.ground.file(1, "out").read_text() == "imported\nout\nat exit\n"
        assert house.ground.file(n, "out").read_text() == "imported\nout\nat exit\n"
        assert house.ground.file(n, "err").read_text() == "err\n"
        drawn = {(await house.run("chance"))[1] for _ in range(3)}
        assert len(drawn) == 3
        n = house.start("fail")
        end = await house.ground.ended(n)
        assert (end.exit, house.result(n)) == (1, "ValueError: bad month")
        text = house.ground.file(n, "err").read_text()
        assert text.startswith("Traceback")
        assert "grampus" not in text.replace(str(house.bundle), "")
        assert (await house.run("leave"))[0].exit == 7

    tell(tmp_path, source, story)


def test_warm_attempts_are_isolated(tmp_path: Path) -> None:
    source = """
import os
seen = []
def remember(word):
    seen.append(word); os.environ["LEFT"] = word; os.umask(0); os.chdir("/")
    return seen
def recall(): return [seen, os.environ.get("LEFT"), os.umask(0o22) == 0, os.getcwd()]
"""

    async def story(house: House) -> None:
        await house.warm_up()
        assert (await house.run("remember", word="a"))[1] == ["a"]
        assert (await house.run("remember", word="b"))[1] == ["b"]
        assert (await house.run("recall"))[1] == [[], None, False, str(house.bundle)]

    tell(tmp_path, source, story)


def number_within(pid: int) -> str:
    """As its own namespace numbers it."""
    status = Path(f"/proc/{pid}/status").read_text()
    return status.partition("NSpid:")[2].split("\n")[0].split()[-1]


def test_uses_the_preforked_process_for_the_next_attempt(tmp_path: Path) -> None:
    async def story(house: House) -> None:
        await house.warm_up()
        for _ in range(3):
            (spare,) = await until(house.spares, "a spare waits")
            number = number_within(spare)
            n = house.start("look")
            assert (await house.ground.ended(n)).exit == 0
            found = house.result(n)
            assert isinstance(found, list)
            assert number in found[0]
            assert found[1:] == [n, str(house.bundle), 1, [0, 1, 2], True]
        drawn = {(await house.run("draw"))[1] for _ in range(3)}
        assert len(drawn) == 3

    tell(tmp_path, SPARE, story)


@pytest.mark.rotates("source", "reason", every=3)
@pytest.mark.parametrize(
    ("source", "reason"),
    [
        ("GRAMPUS_WARM = False", "GRAMPUS_WARM = False"),
        ("import threading; threading.Thread(target=threading.Event().wait, daemon=True).start()",
         "starts threads"),
        ("import socket; left = socket.socket()", "files or sockets open"),
        # As the driver of a GPU leaves its own.
        ("import os; left = os.open('/dev/zero', os.O_RDWR)", "a device open"),
        ("import mmap; left = mmap.mmap(-1, 4096)", "shares memory"),
        ("GRAMPUS_WARM = True; import multiprocessing as m; left = m.RawValue('i')", "open"),
        ("import os; path = f'/tmp/part-{os.getpid()}.csv'", "between attempts at mod.py:2"),
        ("import os\nif 'GRAMPUS_TASK' not in os.environ: raise RuntimeError('no')", "no"),
        ("import os\nif 'GRAMPUS_TASK' not in os.environ: os._exit(3)", "its fork server died"),
        ("import ctypes as c; libc = c.CDLL(None)\n"
         "libc.pthread_create(c.byref(c.c_ulong()), None, libc.pause, None)", "native threads"),
        ("GRAMPUS_WARM = True; import tempfile; left = tempfile.TemporaryDirectory(dir='..')",
         "temporary folder"),
        ("import iniconfig", "imports iniconfig"),
        ("import os; os.chdir('/')", "working directory"),
        ("open('../imports.log', 'a').write('x')", "imports.log at mod.py:2"),
        ("import ctypes as c; libc = c.CDLL(None); libc.close(libc.creat(b'../c.log', 0o600))",
         "c.log changes"),
        ("import socket as s\nwith s.create_server(('127.0.0.1', 0)) as own:\n"
         "    s.create_connection(own.getsockname()).close()", "used the network"),
    ],
    ids=["asked", "threads", "socket", "device", "memory", "value", "number", "raises", "exits",
         "native", "temporary", "untested", "folder", "writes", "writes in C", "network"],
)  # fmt: skip
def test_starts_modules_cold_that_cannot_be_shared(
    tmp_path: Path, source: str, reason: str
) -> None:
    async def story(house: House) -> None:
        for _ in range(2):
            assert (await house.run("nothing"))[0].exit == 0
        await until(lambda: reason in house.log() or None, f"declined: {reason}")
        for _ in range(2):
            n = house.start("nothing")
            assert (await house.ground.ended(n)).exit == 0
            assert not await house.is_warm(n)

    tell(tmp_path, source, story)


def test_shares_stateless_devices_and_obeys_grampus_warm(
    tmp_path: Path,
) -> None:
    source = """
import os, time
GRAMPUS_WARM = True
began = time.time()
left = [os.open(path, os.O_RDONLY) for path in ("/dev/null", "/dev/urandom")]
def draw(): return len(os.read(left[1], 8))
"""

    async def story(house: House) -> None:
        await house.warm_up()
        n = house.start("draw")
        assert (await house.ground.ended(n)).exit == 0
        assert house.result(n) == 8
        assert await house.is_warm(n)

    tell(tmp_path, source, story)


def test_starts_cold_after_a_file_of_the_import_has_changed(tmp_path: Path) -> None:
    rates = tmp_path / "rates.csv"
    rates.write_text("1")
    source = f"""
import pathlib
RATE = pathlib.Path({str(rates)!r}).read_text()
FILES = sorted(path.name for path in pathlib.Path({str(tmp_path)!r}).glob("*.csv"))
def look(): return [RATE, FILES]
"""

    async def story(house: House) -> None:
        await house.warm_up()
        assert (await house.run("look"))[1] == ["1", ["rates.csv"]]
        rates.write_text("22")
        assert (await house.run("look"))[1] == ["22", ["rates.csv"]]
        (tmp_path / "more.csv").touch()
        n = house.start("look")
        assert (await house.ground.ended(n)).exit == 0
        assert await house.is_warm(n)
        assert house.result(n) == ["22", ["more.csv", "rates.csv"]]

    tell(tmp_path, source, story)


def test_starts_cold_after_a_change_that_no_python_code_has_opened(tmp_path):
    flag, database = tmp_path / "flag", sqlite3.connect(tmp_path / "db")
    database.execute("pragma user_version = 1")
    source = f"""
import os, sqlite3
GRAMPUS_WARM = True
database = sqlite3.connect("{tmp_path}/db")
SEEN = [os.path.exists("{flag}"), *database.execute("pragma user_version").fetchone()]
database.close()
def look(): return SEEN
"""

    async def story(house):
        await house.warm_up()
        flag.touch()
        assert (await house.run("look"))[1] == [True, 1]
        flag.unlink()
        database.execute("pragma user_version = 2")
        database.close()
        assert (await house.run("look"))[1] == [False, 2]

    tell(tmp_path, source, story)


@pytest.mark.skipif(importlib.util.find_spec("numpy") is None, reason="needs numpy")
def test_runs_a_module_that_starts_blas_threads(tmp_path: Path) -> None:
    source = """
import os, numpy as np
a = np.ones((600, 600))
b = a @ a  # Its threads are there.
from grampus.worker.warm_pool.process_checks import _count_threads
threads = _count_threads()
def matmul(): return [float((a @ a).sum()), threads, float(np.random.rand())]
"""

    async def story(house: House) -> None:
        await house.warm_up(call="matmul")
        drawn = set()
        for _ in range(5):
            n = house.start("matmul")
            assert (await house.ground.ended(n, 5)).exit == 0
            assert await house.is_warm(n)
            total, threads, chance = house.result(n)  # type: ignore[misc]
            assert total == 600.0**3
            assert threads > 1 or os.cpu_count() == 1
            drawn.add(chance)
        assert len(drawn) == 5

    tell(tmp_path, source, story)


def test_runs_no_more_warm_attempts_than_slots(tmp_path: Path) -> None:
    async def story(house: House) -> None:
        await house.warm_up(slots=2)
        first, second = await family(house, "plain"), await family(house, "plain")
        third = house.start("nothing")
        await asyncio.sleep(0.1)
        assert house.ground.count(Started, third) == 0
        house.ground.end(first[0])
        assert (await house.ground.ended(third)).exit == 0
        house.ground.end(second[0])
        await house.ground.ended(second[0])

    tell(tmp_path, FAMILY, story)


def test_pids_are_unique_among_warm_attempts(tmp_path: Path) -> None:
    source = """
import os, time
def name(folder):
    def make(): open(f"{folder}/part-{os.getpid()}", "x").close()
    make()
    pid = os.fork()
    if pid == 0: make(); os._exit(0)
    assert os.waitpid(pid, 0)[1] == 0
    time.sleep(0.05)
"""
    folder = tmp_path / "shared"
    folder.mkdir()

    async def story(house: House) -> None:
        ran = [house.start("name", folder=str(folder)) for _ in range(2)]
        await house.warm_up(slots=2)
        # On a busy machine, the second warm slot may take longer than one round.
        for _ in range(10):
            ran += [house.start("name", folder=str(folder)) for _ in range(8)]
            for n in ran:
                assert (await house.ground.ended(n)).exit == 0, house.result(n)
            if len(slots := {await house.ground.slot_of(n) for n in ran}) == 4:
                break
        assert len(slots) == 4
        assert len(list(folder.iterdir())) == 2 * len(ran)

    tell(tmp_path, source, story)
