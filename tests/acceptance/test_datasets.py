"""Tasks read and write datasets on a real node, and only their successes count."""

import json
import os
import signal

import pytest

from grampus.worker.staging.datasets.work_paths import WORK_PATH
from tests.acceptance.node import Ground, until

TOKEN = "tok-9c41e7a05b"
MODULE = """
import os, signal, sqlite3, time
from pathlib import Path
import grampus

def rows(db):
    return [row[0] for row in db.execute("select n from t")]

def load():
    db = sqlite3.connect("data/shop.db", isolation_level=None)
    db.executescript("pragma journal_mode = wal; create table if not exists t (n)")
    attempt = grampus.context().attempt
    db.execute("insert into t values (?)", [attempt])
    if attempt == 1:
        assert os.path.getsize("data/shop.db-wal")
        os.kill(os.getpid(), signal.SIGKILL)
    return {"rows": rows(db), "cwd": str(Path.cwd()), "file": __file__}

def query():
    global db  # It is never closed.
    db = sqlite3.connect("data/shop.db")
    return rows(db)

def export():
    assert not Path("data").is_symlink()
    Path("next").write_text("exported")
    os.rename("next", "data/export.txt")
    return Path("data/export.txt").absolute()

def receive(path):
    return path.read_text()
"""


def deploy(ground, client, name, tasks, files=None, **options):
    folder = ground.folder / name
    for path, text in {"flow.yaml": "", **(files or {})}.items():
        (folder / path).parent.mkdir(parents=True, exist_ok=True)
        (folder / path).write_text(text)
    flow = {"workflow": name, "on_failure": "continue", "tasks": tasks, **options}
    if files:
        flow["include"] = list(files)
    (folder / "flow.yaml").write_text(json.dumps(flow))
    client.apply(folder / "flow.yaml")
    return folder / "flow.yaml"


def succeed(client, name, **params):
    run = client.start(name, params, wait=True)
    assert run.state == "SUCCEEDED", run.reason
    return run


def last_attempt(client, run, task):
    return client.task(run, task).attempts[-1]


def printed(client, run, task):
    return "".join(each.text for each in client.logs(run, task))


def warnings_of(client, run):
    return [f"{each.task}: {each.text}" for each in client.run(run).warnings]


@pytest.fixture
def ground(tmp_path):
    return Ground(tmp_path)


@pytest.mark.parametrize("containment", ["pid-namespace", "subreaper"])
def test_a_killed_writer_leaves_nothing_behind(ground, containment):
    ground.env["GRAMPUS_CONTAINMENT"] = containment
    shop, retry = {"shop": "data"}, {"max": 1, "delay": 0}
    tasks = {
        "load": {"python": "etl:load", "writes": shop, "retry": retry},
        "query": {"python": "etl:query", "reads": shop, "after": "load"},
        "export": {"python": "etl:export", "writes": shop, "after": "load"},
        "receive": {
            "python": {"call": "etl:receive", "args": {"path": "{{ tasks.export.output }}"}}
        },
    }
    with ground.up(), ground.client(60) as client:
        deploy(ground, client, "etl", tasks, {"etl.py": MODULE})
        results = []
        for expected in ([2], [2, 2]):
            run = succeed(client, "etl")
            results.append(client.result(run, "load"))
            assert results[-1].pop("rows") == client.result(run, "query") == expected
            assert client.result(run, "receive") == "exported"
            assert warnings_of(client, run) == []
    work = (
        WORK_PATH if containment == "pid-namespace" else f"{ground.data}/worker/datasets/work/shop"
    )
    assert results == [{"cwd": work, "file": f"{work}/etl.py"}] * 2
    assert not os.path.exists(work)
