"""A task starts in its folder as the tasks before it have left it, as in a plain script."""

import json
import zlib

import pytest

from tests.support.processes.node import Ground
from tests.support.samples.checkouts import write_files


@pytest.fixture(scope="module")
def ground(tmp_path_factory):
    ground = Ground(tmp_path_factory.mktemp("handed"))
    with ground.up(slots=2):
        yield ground


@pytest.fixture
def client(ground):
    with ground.client(timeout=30) as client:
        yield client


@pytest.fixture
def start(tmp_path, client, request):
    """Runs a chain of shell tasks, each after the one before it unless it says otherwise."""
    name = f"flow_{zlib.crc32(request.node.name.encode())}"

    def start(published=(), **tasks):
        chain = {}
        for task, options in tasks.items():
            options = {"shell": options} if isinstance(options, str) else options
            chain[task] = {"after": list(chain)[-1:], **options}
        text = json.dumps({"workflow": name, "include": list(published), "tasks": chain})
        write_files(tmp_path, {**dict(published), "flow.yaml": text})
        return client.start(tmp_path / "flow.yaml", wait=True)

    return start


def printed(client, run, task):
    assert (run.state, run.warnings) == ("SUCCEEDED", ()), run.reason
    return "".join(piece.text for piece in client.logs(run, task)).split()


def test_every_kind_of_change_reaches_later_tasks(client, start):
    published = {"in/gone": "1", "in/moved": "2", "old/x": "3", "listed": "4", "same": "5"}
    first = (
        "rm -r in/gone old; mv in/moved moved; echo 6 > listed; mkdir empty out; echo 7 > out/a;"
        " echo 'echo 8' > tool; chmod +x tool; touch temporary a.tmp $(seq -f %g.n 200)"
    )
    run = start(
        published,
        first={"shell": first, "files": ["listed", "out"], "scratch": ["*.tmp"]},
        second={"shell": "ls *.n | wc -l; rm temporary *.n; echo 9 > out/b", "files": ["out"]},
        third="true",
        last="find . -mindepth 1 | sort; cat moved listed out/*; ./tool",
    )
    names = "./empty ./in ./listed ./moved ./out ./out/a ./out/b ./same ./tool"
    assert printed(client, run, "second") == ["200"]
    assert printed(client, run, "last") == [*names.split(), "26", "7", "9", "8"]
    assert [each.name for each in client.files(run, "second").items] == ["out/b"]
    assert client.task(run, "third").attempts[0].files is None
    rerun = client.start_like(run, "last", wait=True)
    assert printed(client, rerun, "last") == printed(client, run, "last")


def test_a_task_keeps_an_earlier_file_that_it_names_exactly(client, start):
    run = start(a="echo 1 > model; echo 2 > other", b={"shell": "true", "files": ["model", "o*"]})
    assert [each.name for each in client.files(run, "b").items] == ["model"]


def test_only_a_successful_attempt_hands_on_its_files(client, start):
    flaky = {
        "shell": "echo b >> log; [ $GRAMPUS_ATTEMPT = 2 ]",
        "retry": {"max": 1, "delay": "1ms"},
    }
    run = start(a="echo a > log", b={**flaky, "files": ["log"]}, c="cat log")
    assert printed(client, run, "c") == ["a", "b"]


ELEMENTS = {"shell": "echo {{ item }} | tee -a log > part-{{ item }}; echo 0 > same", "map": [1, 2]}


@pytest.mark.parametrize(
    ("command", "expected"),
    [
        ("echo 3 >> log; cat part-* same", ["1", "2", "0"]),
        ("echo 3 > log; cat log", ["3"]),
        ("cat log", None),
        ("mv log result", None),
        ("expr $(cat log) + 1", None),
        ("echo 3 >> log; wc -l log", None),
        ("sort -o log log; echo 3 > log", None),
    ],
)
def test_a_file_with_two_writers_fails_only_its_reader(client, start, command, expected):
    run = start(each=ELEMENTS, between="echo x >> log", last=command)
    if expected is None:
        assert "it read log, but each.0 and each.1 have each written" in run.reason
    else:
        assert printed(client, run, "last") == expected


@pytest.mark.parametrize(
    ("first", "cause"),
    [("echo A=1 > .env", "a has put credentials"), ("ln -s /usr .env", "a has made it a link")],
)
def test_a_file_that_is_not_kept_fails_its_reader(start, first, cause):
    assert f"it read .env, but {cause}" in start(a=first, b="cat .env").reason


def test_a_published_log_or_output_fails_no_run(client, start):
    for number in "12":
        run = start(
            {"etl.log": "old\n", "report": "old\n"},
            a="echo a >> etl.log; echo old > report; echo $GRAMPUS_RUN >> report",
            b="echo b >> etl.log; cat report",
        )
        assert printed(client, run, "b") == ["old", run.id], number


@pytest.mark.parametrize("change", ["echo 2 > mark", "echo 2 >> mark", "rm mark"])
def test_state_in_a_published_file_fails_the_next_run(client, start, change):
    tasks = {"read": "cat mark", "write": change}
    first = start({"mark": "1\n"}, **tasks)
    assert printed(client, first, "read") == ["1"]
    for _ in range(2):
        second = start({"mark": "1\n"}, **tasks)
        assert f"it read mark, but run {first.id} has changed it" in second.reason
        assert not client.task(second, "write").attempts


def test_a_cached_task_depends_only_on_the_files_that_it_reads(client, start):
    def run_with(number):
        write = f"echo {number} > rows; echo $GRAMPUS_RUN > log"
        run = start(a=write, b={"shell": "cp rows copy", "cache": True}, c="cat copy")
        return printed(client, run, "c"), "cached from" in client.task(run, "b").reason

    assert list(map(run_with, "112")) == [(["1"], False), (["1"], True), (["2"], False)]


def test_datasets_and_earlier_files_share_a_folder(client, start):
    write = {"shell": "cp rows t/rows; test ! -e gone", "writes": {"handed": "t"}}
    read = {"shell": "cat t/rows rows", "reads": {"handed": "t"}}
    run = start({"gone": ""}, a="echo 1 > rows; rm gone; mkdir t", b=write, c=read)
    assert printed(client, run, "c") == ["1", "1"]
    assert "a has left t/x in a folder where" in start(a="mkdir t; touch t/x", b=read).reason


STEPS = """
import sqlite3
from contextlib import closing
from pathlib import Path
from grampus import task, workflow

def execute(sql):
    with open("steps.log", "a") as log:
        print(sql, file=log)
    with closing(sqlite3.connect(Path(__file__).parent / "shop.db")) as db, db:
        return db.execute(sql).fetchall()

@task({options})
def create():
    execute("CREATE TABLE t AS SELECT 1 AS n")

@task({options})
def double(_):
    execute("UPDATE t SET n = 2 * n")

@task({options})
def total(_):
    return execute("SELECT n FROM t")[0][0]

last = total.options(name="last")

@workflow(include=["steps.log"], {flow})
def steps():
    last(total(double(double(create()))))
"""


@pytest.mark.parametrize(
    ("options", "flow"), [("", ""), ("reuse=True", ""), ("reuse='run'", ""), ("", "dynamic=True")]
)
def test_functions_share_a_database_however_they_start(ground, client, options, flow):
    ground.write("steps.log", "published\n")
    file = ground.write("steps.py", STEPS.format(options=options, flow=flow))
    for _ in range(2):  # The second run may start in other ways.
        run = client.start(file, wait=True)
        assert (run.state, run.warnings) == ("SUCCEEDED", ()), run.reason
        assert client.result(run, "last.0" if flow else "last") == 4


REUSED = """
import os
from pathlib import Path
from grampus import task, workflow

@task
def link():
    os.symlink("/usr", "rates")

@task(reuse=True)
def look(is_reading):
    return is_reading and Path("rates").read_text()

@workflow
def reused():
    look.options(after=[link()], max_parallel=1).map([False, True])
"""


def test_each_attempt_that_would_reuse_a_process_is_watched(ground, client):
    run = client.start(ground.write("reused.py", REUSED), wait=True)
    assert "it read rates, but link has made it a link" in run.reason


RETURNED = """
from pathlib import Path
from grampus import task, workflow

@task
def write():
    Path("part.csv").write_text("1")
    return Path("part.csv")

@task
def read(path):
    return [each.read_text() for each in Path().glob("*.csv")]

@workflow
def returned():
    read(write())
"""


def test_a_returned_file_is_not_missed_in_silence(ground, client):
    run = client.start(ground.write("returned.py", RETURNED), wait=True)
    assert "it read part.csv, but write has returned or stored it" in run.reason


IGNORED = """
import shutil
from pathlib import Path
from grampus import task, workflow

@task
def write():
    {write}

@task
def read(_):
    return {{"data": [each.read_text() for each in Path("out").glob("*.csv")]}}

@workflow
def ignored():
    read(write())
"""
WRITE = 'Path("out").mkdir(exist_ok=True); Path("out", "a.csv").write_text("new")'


@pytest.mark.parametrize(
    "write", [WRITE, f'shutil.rmtree("out", ignore_errors=True); {WRITE}', "pass"]
)
def test_an_ignored_folder_fails_a_task_only_if_it_was_an_input(client, tmp_path, write):
    files = {".gitignore": "out\ndata", "out/a.csv": "old", "data/b": ""}
    write_files(tmp_path, files | {"ignored.py": IGNORED.format(write=write)})
    run = client.start(tmp_path / "ignored.py", wait=True)
    if write == "pass":
        assert "it read out/, but the files that you have there weren't sent" in run.reason
    else:
        assert (client.result(run, "read"), run.warnings) == ({"data": ["new"]}, ())
