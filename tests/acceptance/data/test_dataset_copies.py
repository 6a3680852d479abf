"""Shared copies, edited inputs and the last release's client, on a real node."""

import os
import sys

import pytest

from tests.acceptance.data.test_datasets import deploy, printed, succeed, warnings_of
from tests.support.processes.node import Ground, until
from tests.support.samples.dataset_folders import write
from tests.unit.datasets.test_datasets_formats import ROWS


@pytest.fixture(scope="module")
def ground(tmp_path_factory):
    ground = Ground(tmp_path_factory.mktemp("node"))
    with ground.up():
        yield ground


@pytest.fixture
def client(ground):
    with ground.client(60) as client:
        yield client


def test_no_reader_changes_what_another_sees(ground, client):
    shop, shared = {"shop": "data"}, {"shop@latest": {"folder": "data", "read_only": True}}
    look = "stat -c '%n %a %y %h' data data/[a-z]* data/sub/*; cat data/latest/x data/a data/b"
    fill = (
        "seq 300000 > data/rows; mkdir data/sub data/tree; echo 1 | tee data/a data/b data/sub/x"
        ' data/tree/y > /dev/null; ln -s "$PWD/data/sub" data/latest;'
        f" mkfifo data/.pipe; chmod 750 data; {look}"
    )
    vandal = (
        "echo 2 >> data/a; rm -r data/sub; mkdir data/sub; chmod 700 data; mv data/b data/tree out"
    )
    wait = 'touch "$TMPDIR/up"; until [ -e "$TMPDIR/go" ]; do sleep 0.02; done'
    deploy(ground, client, "fill", {"it": {"shell": fill, "writes": shop}})
    deploy(ground, client, "watch", {"it": {"shell": f"{wait}; {look}", "reads": shared}})
    task = {"shell": vandal, "reads": shop, "writes": {"loot": "out"}, "scratch": ["data/a"]}
    deploy(ground, client, "vandal", {"it": task})
    filled = succeed(client, "fill")
    assert "saved without data/.pipe" in warnings_of(client, filled)[0]
    watching = client.submit("watch")
    until((ground.tmp / "up").exists)
    deploy(ground, client, "barred", {"it": {"shell": "rm data/a", "reads": shared}})
    assert "Read-only file system" in client.wait(client.submit("barred"), 60).reason
    assert sum("rows" in names for _, _, names in os.walk(ground.data / "worker")) == 1
    run = succeed(client, "vandal")
    assert "changes to data/b, data/sub/x" in warnings_of(client, run)[0]
    assert [each.path for each in client.datasets.files("loot")] == ["b", "tree/y"]
    (ground.tmp / "go").touch()
    assert client.wait(watching, 60).state == "SUCCEEDED"
    assert printed(client, watching, "it") == printed(client, filled, "it")
    assert warnings_of(client, watching) == []


def test_a_reader_can_rename_a_directory(ground, client, tmp_path):
    client.datasets.put("tree", write(tmp_path, {"sub/rows": ROWS * 3}))
    rename = f"{sys.executable} -Sc \"import os; os.rename('data/sub', 'mine')\""
    scripts = {"moves": rename, "fails": "echo Invalid cross-device link >&2; false"}
    tasks = {name: {"shell": text, "reads": {"tree": "data"}} for name, text in scripts.items()}
    deploy(ground, client, "move", tasks)
    client.wait(run := client.submit("move"), 60)
    states = [[x.state for x in client.task(run, name).attempts] for name in tasks]
    assert states == [["SUCCEEDED"], ["FAILED"]]


def test_make_sees_an_edit_and_the_cache_sees_no_touch(ground, client):
    make = "make -s --no-print-directory; seq 300000 > out/rows"
    tasks = {
        "make": {"shell": make, "writes": {"totals": "out"}},
        "show": {"shell": "cat out/total rates", "reads": {"totals": "out"}, "cache": True},
    }
    for rates, built in (("1", "1"), ("2", "2"), ("2", ""), ("1", "1")):
        files = {"Makefile": "out/total: rates\n\ttee $@ < $<\n", "rates": rates}
        deploy(ground, client, "totals", tasks, files)
        run = succeed(client, "totals")
        assert (printed(client, run, "make"), warnings_of(client, run)) == (built, [])
        assert built or "cached from" in client.task(run, "show").reason


def test_put_and_get_warn_of_absolute_paths(client, tmp_path, capsys):
    lake = write(tmp_path / "lake", {"t/rows": b"1", "t/list": bytes(tmp_path / "lake/t/rows")})
    for move, folder in ((client.datasets.put, lake), (client.datasets.get, tmp_path / "copy")):
        move("lake", folder)
        assert f"t/list contains absolute paths into {lake}" in capsys.readouterr().err


DYNAMIC = """
import os, time
from grampus import task, workflow

@task(writes={"cursor": "state"})
def fetch(page): open("state/page", "w").close()

@workflow(dynamic=True)
def crawl(peeks: bool = False):
    time.time()
    fetch(os.path.exists("other"))
    if peeks:
        os.path.exists("state/page")
"""


def test_a_function_that_peeks_fails_its_run(ground, client):
    client.apply(ground.write("crawl.py", DYNAMIC))
    assert warnings_of(client, succeed(client, "crawl")) == []
    reason = client.start("crawl", {"peeks": True}, wait=True).reason
    assert "looked at state/page at crawl.py:13, but only tasks see the dataset" in reason
