"""An attempt whose libraries were imported in advance behaves like a cold one."""

import gzip
from pathlib import Path

import pytest

from tests.support.processes.node import Ground, until

FLOW = """
import ctypes, gzip, os, sys
from pathlib import Path

import numpy as np
import numpy.random
from grampus import task, workflow

RUN = os.environ.get("GRAMPUS_RUN")
DRAW = np.random.random()
OPEN = []
print("imported")

class Batch:
    def __del__(self):
        if "out" in vars(self):
            save(self.out)

BATCH = Batch()
SUFFIXES = [".batch"]

# With a third function, even the first attempt would be a fork.
save = lambda out: Path(out, RUN + SUFFIXES[0]).touch()

@task
def probe(out: str):
    BATCH.out = out
    OPEN.append(gzip.open(f"{out}/{RUN}.gz", "wt"))
    OPEN[-1].write("never closed")
    np.log_file = open(f"{out}/{RUN}.txt", "w")
    np.log_file.write("held by a library")
    ctypes.CDLL(None).printf(b"from C")
    Path(__file__).with_name("beside").touch(exist_ok=False)
    is_fork = "grampus.worker.warm_pool.libraries" in sys.modules
    return {"fork": is_fork, "draw": DRAW, "same": [len(OPEN), Path("beside").exists(), sys.argv]}

@workflow(reuse=False)
def flow(out: str):
    probe(out)
"""


def test_a_fork_imports_the_module_itself_and_flushes_what_it_leaves_open(tmp_path):
    ground, results = Ground(tmp_path), []
    with ground.up(slots=1), ground.client() as client:
        client.apply(ground.write("flow.py", FLOW))

        def has_forked_twice():
            run = client.start("flow", {"out": str(tmp_path)}, wait=True)
            results.append(client.result(run, "probe"))
            assert results[-1]["same"] == [1, True, ["probe"]]
            assert "".join(piece.text for piece in client.logs(run)) == "imported\nfrom C"
            assert gzip.decompress(Path(tmp_path, f"{run.id}.gz").read_bytes()) == b"never closed"
            assert Path(tmp_path, f"{run.id}.txt").read_text() == "held by a library"
            assert Path(tmp_path, f"{run.id}.batch").exists()
            return sum(each["fork"] for each in results) == 2

        until(has_forked_twice)
    assert not results[0]["fork"]
    assert len({each["draw"] for each in results}) == len(results)


WITH_DATASET = """
import gzip, os, sys
from pathlib import Path

import numpy
from grampus import task, workflow

OPEN = []
FOUND = sorted(path.name for path in Path("rows").glob("*.gz"))

@task(writes={"rows": "rows"}, reuse=REUSE)
def add():
    OPEN.append(gzip.open(f"rows/{len(FOUND)}.gz", "wt"))
    OPEN[-1].write("never closed")
    is_fork = "grampus.worker.warm_pool.libraries" in sys.modules
    return {"fork": is_fork, "place": [os.getcwd(), __file__], "dlt": os.environ["DLT_DATA_DIR"]}

@task(reads={"rows": "rows"}, reuse=REUSE)
def read():
    return [gzip.decompress(Path("rows", name).read_bytes()).decode() for name in FOUND]

@workflow(reuse=False)
def flow():
    add()
    read()
"""


@pytest.mark.rotates("reuse")
@pytest.mark.parametrize("reuse", [False, "run"])
def test_a_task_with_a_dataset_starts_warm_and_at_the_path_of_a_cold_one(tmp_path, reuse):
    ground, results = Ground(tmp_path), []
    with ground.up(slots=1), ground.client() as client:
        client.apply(ground.write("flow.py", WITH_DATASET.replace("REUSE", repr(reuse))))

        def has_forked_twice():
            run = client.start("flow", wait=True)
            results.append(client.result(run, "add"))
            assert client.result(run, "read") == ["never closed"] * len(results)
            return sum(each["fork"] for each in results) == 2

        until(has_forked_twice)
    assert len({tuple(each["place"]) for each in results}) == 1
    assert len({each["dlt"] for each in results}) == len(results)


SLOW = """
import time
from grampus import task, workflow

GRAMPUS_WARM = False
time.sleep(0.3)

@task
def load():
    time.sleep(0.3)

@workflow(reuse=False)
def slow():
    load()
"""


def test_run_show_says_how_long_a_task_took_to_start_and_why(tmp_path):
    ground = Ground(tmp_path)
    with ground.up(slots=1), ground.client() as client:
        client.apply(ground.write("slow.py", SLOW))

        def attempt():
            return client.task(client.start("slow", wait=True), "load").attempts[0]

        first = attempt()
        assert 290 <= first.startup <= (first.ended - first.started).total_seconds() * 1000 - 290
        assert "first run" in first.cold_reason
        until(lambda: "GRAMPUS_WARM" in attempt().cold_reason)
        shown = ground.cli("run", "show", "last").stdout
        assert "it sets GRAMPUS_WARM = False" in shown.partition("START-UP")[2]


CRASHING = """
import atexit, ctypes, os, sys
from grampus import Retry, context, task, workflow

class Unwritable:
    def __reduce__(self):
        os.abort()

@task(retry=Retry(1, delay="1ms"))
def load(when):
    if context().attempt > 1:
        return None
    if when == "exit":
        atexit.register(ctypes.pythonapi.Py_FatalError, b"too late")
    if when == "fork" and "grampus.worker.warm_pool.libraries" in sys.modules:
        os.abort()
    return Unwritable() if when == "result" else None

@workflow(reuse=False)
def single(when: str):
    load(when)

@workflow(reuse=False)
def mapped():
    load.map(["result"])

@workflow(dynamic=True, reuse=False)
def called():
    load("exit")
"""


def test_a_retry_does_not_hide_a_crash(tmp_path):
    ground = Ground(tmp_path)
    with ground.up(slots=1), ground.client() as client:
        client.apply(ground.write("crashing.py", CRASHING))

        def warnings_of(name, **params):
            run = client.start(name, params, wait=True)
            assert run.state == "SUCCEEDED"
            return str(run.warnings)

        until(lambda: "after a warm start (ended by SIGABRT)" in warnings_of("single", when="fork"))
        assert "repeats finished work" in warnings_of("mapped")
        assert "repeats finished work" in warnings_of("called")
        run = client.start("single", {"when": "exit"}, wait=True)
        assert "repeats finished work" in str(run.warnings)
        first = client.task(run, "load").attempts[0]
        assert first.error == "ended by SIGABRT: Fatal Python error: too late"
