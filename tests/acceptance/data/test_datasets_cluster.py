"""Incremental loads on two workers get the rows of a clean run, whatever is killed meanwhile."""

import subprocess
import sys
from itertools import cycle

import pytest

from tests.acceptance.cluster.test_cluster_leases import Town
from tests.acceptance.data.test_datasets import deploy, printed, succeed
from tests.support.processes.node import until
from tests.support.requirements import OLDER_LIBRARIES

pytestmark = [pytest.mark.raft, pytest.mark.older_libraries]

#: Who is killed on each date, and in which task.
FAULTS = [
    ("task", "load"), ("worker", "crawl"), ("machine", "load"), ("leader", "load"),
    ("task", "crawl"), ("worker", "load"), ("machine", "crawl"), ("leader", "crawl"),
]  # fmt: skip
#: Neither step is idempotent. Each stops when its rows are committed and its cursor isn't.
STEPS = """
import hashlib, os, signal, sqlite3, sys, time
from pathlib import Path

step, date, victim, faulty = sys.argv[1], int(sys.argv[2]), *sys.argv[3:]

def advance(cursor):
    if step == faulty and os.environ["GRAMPUS_ATTEMPT"] == "1":
        if victim == "task":
            os.kill(os.getpid(), signal.SIGKILL)
        gate = Path(os.environ["TMPDIR"], f"gate{date}")
        gate.touch()
        while gate.exists():
            time.sleep(0.02)
    Path(cursor).write_text(str(date))

def position(cursor):
    return int(Path(cursor).read_text()) if os.path.exists(cursor) else 0

os.makedirs("pages", exist_ok=True)
pages = sqlite3.connect("pages/pages.db")
if step == "crawl":
    pages.executescript("pragma journal_mode = wal; create table if not exists pages (day, body)")
    for day in range(position("pages/cursor") + 1, date + 1):
        bodies = (hashlib.sha512(b"%d %d" % (day, n)).hexdigest() for n in range(1000))
        pages.executemany("insert into pages values (?, ?)", ((day, body) for body in bodies))
    pages.commit()
    advance("pages/cursor")
    sys.exit()

import duckdb
os.makedirs("shop", exist_ok=True)
shop = duckdb.connect("shop/shop.duckdb", config={"threads": 1})
if step == "load":
    query = "select day, group_concat(body) from pages where day > ? group by day"
    shop.execute("create table if not exists facts (day int, body text)")
    for day, bodies in pages.execute(query, [position("shop/cursor")]):
        shop.execute(f"insert into facts select {day}, unnest(string_split('{bodies}', ','))")
    advance("shop/cursor")
else:
    for db, table in ((pages, "pages"), (shop, "facts")):
        rows = db.execute(f"select * from {table} order by day, body").fetchall()
        print(len(rows), hashlib.sha256(repr(rows).encode()).hexdigest())
"""
ENV = {"PYTHONPATH": str(OLDER_LIBRARIES / "duckdb-1.5")}
PAGES, SHOP = {"pages": "pages"}, {"shop": "shop"}


def task(step, **options):
    arguments = "{{ params.date }} {{ params.victim }} {{ params.faulty }}"
    command = f"{sys.executable} steps.py {step} {arguments}"
    return {
        "shell": command,
        "env": ENV,
        "lease": "10s",
        "retry": {"max": 1, "delay": 0},
        **options,
    }


def clean_run(folder, dates):
    folder.mkdir()
    steps = [(step, date) for date in range(1, dates + 1) for step in ("crawl", "load")]
    for step, date in [*steps, ("sum", 0)]:
        command = [sys.executable, "-c", STEPS, step, str(date), "", ""]
        output = subprocess.check_output(command, cwd=folder, env=ENV, text=True)
    return output


def run_with_fault(town, client, date, victim, faulty, *, is_last):
    """Returns the run when it has ended, and the cluster can bear the next fault."""
    run = client.submit("nightly", {"date": date, "victim": victim, "faulty": faulty})
    if victim == "task":
        return client.wait(run, 90)
    gate = town.tmp / f"gate{date}"
    until(gate.exists)
    worker, leader = client.task(run, faulty).attempts[0].worker, town.leader()
    if victim == "machine":
        town.kill_worker(worker)
        town.kill(worker)
    else:
        town.kill(leader if victim == "leader" else worker)
        gate.unlink()
    if victim == "worker":
        town.worker(worker)
    run = client.wait(run, 120)
    if victim == "machine":
        assert client.task(run, faulty).attempts[-1].worker != worker
        town.worker(worker)
    elif victim == "leader" and not is_last:
        town.launch(leader).ready()
        town.settled(3)
    return run


@pytest.mark.covered_by(
    "simulation/test_dataset_seeds.py"
    "::test_each_version_has_one_accepted_attempt_or_put_and_continues_the_one_before",
    "acceptance/data/test_datasets.py::test_a_killed_writer_leaves_nothing_behind",
    "acceptance/data/test_datasets.py::test_a_writer_and_its_copy_outlive_the_worker",
)
@pytest.mark.parametrize(
    "dates",
    [
        pytest.param(4, marks=pytest.mark.timeout(320)),
        pytest.param(30, marks=[pytest.mark.timeout(1100), pytest.mark.more_seeds]),
    ],
)
def test_rows_equal_those_of_a_clean_run(tmp_path, dates):
    town, params = Town(tmp_path), {"date": 0, "victim": "none", "faulty": "none"}
    nightly = {
        "crawl": task("crawl", writes=PAGES),
        "load": task("load", reads=PAGES, writes=SHOP, after="crawl"),
    }
    try:
        town.grow()
        town.worker("w1")
        town.worker("w2")
        with town.client(60) as client:
            files = {"steps.py": STEPS}
            deploy(town, client, "nightly", nightly, files, params=params)
            deploy(
                town, client, "sum", {"it": task("sum", reads=PAGES | SHOP)}, files, params=params
            )
            for date, fault in zip(range(1, dates + 1), cycle(FAULTS)):
                run = run_with_fault(town, client, date, *fault, is_last=date == dates)
                assert run.state == "SUCCEEDED", run.reason
                assert not client.run(run).warnings
            run = succeed(client, "sum")
            assert not client.run(run).warnings  # It opens both databases for writing.
            rows = until(lambda: (text := printed(client, run, "it")).count("\n") == 2 and text)
    finally:
        town.end()
    assert rows == clean_run(tmp_path / "clean", dates)
    assert rows.startswith(f"{1000 * dates} ")
