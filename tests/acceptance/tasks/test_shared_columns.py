"""An unchanged column is stored once, wherever its result goes, and outlasts its first run."""

import pickle

import pytest

from tests.acceptance.storage.test_bucket import cli
from tests.support.processes.node import Ground, until

ROWS = 2_400_000
FLOWS = f"""
from pathlib import Path
import numpy as np
from grampus import task, workflow

class Table:
    def __init__(self, **columns):
        vars(self).update(columns)

@task(cache=True)
def make():
    return Table(ids=np.arange({ROWS}))

@task
def add(n, table):
    Path("note").write_text(str(n))
    return Table(ids=table.ids, more=np.full(150_000, n), note=Path("note"))

@task
def unwrap(table):
    return table.ids

@task
def check(table):
    table.ids[-1] += 1
    assert table.ids.ctypes.data % 64 == 0
    return [int(table.ids[-1]), int(table.more[0]), table.note.read_text()]

@workflow
def inner(table):
    return add(3, table)

@workflow
def fixed():
    table = make()
    check.map(add.map([1, 2], table))
    unwrap.map([inner(table)])

@workflow(dynamic=True)
def free():
    table = add(4, make())
    assert table.ids[-1] == {ROWS - 1}
    assert check(table) == [{ROWS}, 4, "4"]
"""


def succeeded(client, run):
    ended = client.wait(run, 180)
    assert (ended.state, ended.reason) == ("SUCCEEDED", "")
    return ended


def size_of(files):
    return sum(each.stat().st_size for each in files)


@pytest.mark.timeout(400)
def test_one_column_serves_maps_calls_the_cache_a_bucket_and_a_backup(tmp_path):
    ground, restored, bucket = Ground(tmp_path / "a"), Ground(tmp_path / "b"), tmp_path / "bucket"
    bucket.mkdir()
    with ground.up(slots=2), ground.client(60) as client:
        ground.wait_for_version()
        (ground.data / "bucket.toml").write_text(f'shared_folder = "{bucket}"')
        client.set_storage(f"file://{bucket}")
        client.apply(ground.write("flows.py", FLOWS))
        first, dynamic, run = (
            succeeded(client, client.submit(name)) for name in ("fixed", "free", "fixed")
        )
        assert client.result(run, "check") == [[ROWS, 1, "1"], [ROWS, 2, "2"]]
        assert "cached from" in client.task(run, "make").reason
        assert size_of(ground.data.glob("blobs/??/*")) < 1.5 * 8 * ROWS
        assert 8 * ROWS < size_of(bucket.glob("*/blobs/*")) < 1.5 * 8 * ROWS
        until(lambda: not [*ground.data.glob("worker/attempts/*/*.output")])
        client.delete(first)
        client.delete(dynamic)
        client.save_snapshot(tmp_path / "all.tar")

    bucket.rename(tmp_path / "away")
    cli(restored, "restore", tmp_path / "all.tar", "--yes")
    with restored.up(), restored.client(60) as client:
        data = client.result_bytes(run, "unwrap")
        assert client.result_info(run, "unwrap").size == len(data)
        assert pickle.loads(data)[0].sum() == ROWS * (ROWS - 1) // 2
        again = succeeded(client, client.rerun(run, "check"))
        assert client.result(again, "check") == client.result(run, "check")


CHAINS = """
import hashlib, random, time
from pathlib import Path
import numpy as np
from grampus import task, workflow

KEPT = np.arange(600_000)

def digest(arrays):
    return hashlib.sha256(b"".join(each.tobytes() for each in arrays)).hexdigest()

@task
def step(seed, given):
    draw, arrays = random.Random(seed), given["arrays"] if given else [np.arange(1_200_000)]
    seen = [*given["seen"], digest(arrays)] if given else []
    arrays[0][draw.randrange(1000)] += 1
    other = draw.choice(arrays)
    frozen = other.view()
    frozen.flags.writeable = False
    arrays.append([KEPT, other[:600_000], frozen[:600_000], np.full(600_000, seed)][seed % 4])
    return {"arrays": arrays, "seen": seen}

@task
def report(result):
    return [*result["seen"], digest(result["arrays"])]

def chain():
    result = None
    for seed in range(5):
        result = step.options(name=f"step{seed}")(seed, result)
    report(result)

@workflow(reuse="run")
def shared():
    chain()

@workflow(reuse=False)
def separate():
    chain()

@task
def held(given, gate):
    Path(gate, "started").touch()
    while not Path(gate, "open").exists():
        time.sleep(0.02)
    return [given["arrays"][0], np.full(600_000, 7)]

@workflow
def restarted(gate: str):
    held(step(0, None), gate)
"""


@pytest.mark.timeout(400)
def test_results_are_the_same_in_a_shared_process_and_after_a_restart(tmp_path):
    ground = Ground(tmp_path / "a")
    node = ground.start(slots=2)
    try:
        node.ready()
        with ground.client(60) as client:
            ground.wait_for_version()
            client.apply(ground.write("chains.py", CHAINS))
            runs = [succeeded(client, client.submit(name)) for name in ("shared", "separate")]
            assert client.result(runs[0], "report") == client.result(runs[1], "report")
            stored = size_of(ground.data.glob("blobs/??/*"))
            run = client.submit("restarted", {"gate": str(tmp_path)})
        until((tmp_path / "started").exists)
        node.kill()
        with ground.up(slots=2), ground.client(60) as client:
            (tmp_path / "open").touch()
            first, new = pickle.loads(client.result_bytes(succeeded(client, run), "held"))
            assert (first.sum(), new.sum()) == (1_200_000 * 1_199_999 // 2 + 1, 7 * 600_000)
            assert len(client.task(run, "held").attempts) == 1
            assert size_of(ground.data.glob("blobs/??/*")) - stored < 1.1 * new.nbytes
            until(lambda: not [*ground.data.glob("worker/**/column*")])
    finally:
        node.kill()
        ground.kill_all()
