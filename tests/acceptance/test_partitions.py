"""Writers of different partitions run together on a real node, and readers get what they name."""

import pytest

from tests.acceptance.node import Ground, until
from tests.acceptance.test_datasets import deploy, succeed, warnings_of

LIST = 'cd in; printf \'{"rows": "%s"}\' "$(echo $(cat */rows))" > "$GRAMPUS_OUTPUT"'
CALLS = """
from datetime import date
from pathlib import Path
from grampus import task, workflow

@task(writes={"calls/day={{ item }}": "out"})
def load(day: date):
    Path(f"out/day={day}").mkdir(exist_ok=True)
    with open(f"out/day={day}/rows", "a") as file:
        file.write("x")

@task(reads={"calls/day={{ item | trailing('2d') }}": "in"})
def read(day: date):
    return [path.read_text() for path in sorted(Path("in").glob("*/rows"))]

@workflow(dynamic=True)
def calls():
    load.map([date(2020, 1, day) for day in (1, 2, 2, 3)])
    assert read(day=date(2020, 1, 3)) == ["xx", "x"]
"""


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    ground = Ground(tmp_path_factory.mktemp("partitions"))
    with ground.up("--slots", "3"), ground.client(120) as client:
        yield ground, client


def writer(meeting, dataset, day, source):
    """It only succeeds if three such writers run at the same time."""
    meeting.mkdir()
    return {
        "shell": f"touch {meeting}/{day}; until [ $(ls {meeting} | wc -l) = 3 ]; do sleep 0.1; done"
        f"; mkdir out/day={day} && {source} > out/day={day}/rows",
        "writes": {f"{dataset}/day={day}": {"folder": "out", "replace": True}},
        "timeout": "90s",
    }


def test_a_map_writes_in_parallel_and_readers_get_what_they_name(node, tmp_path):
    ground, client = node
    load = writer(tmp_path / "load", "sales", "{{ item }}", "echo {{ item }}")
    lenient = {"folder": "in", "partitions": ["day=2", "day=9"], "allow_missing": True}
    tasks = {
        "load": load | {"map": [1, 2, 3]},
        "pick": {"shell": "echo '{\"days\": [1, 3]}' > $GRAMPUS_OUTPUT"},
        "some": {"shell": LIST, "reads": {"sales/day={{ tasks.pick.output.days }}": "in"}},
        "all": {"shell": LIST, "reads": {"sales": "in"}},
        "lenient": {"shell": LIST, "reads": {"sales": lenient}},
    }
    deploy(ground, client, "mapped", tasks)
    run = succeed(client, "mapped")
    rows = [client.result(run, name)["rows"] for name in ("some", "all", "lenient")]
    assert (rows, warnings_of(client, run)) == (["1 3", "1 2 3", "2"], [])

    tasks = {
        "missing": {"shell": LIST, "reads": {"sales/day=9": "in"}},
        "twice": load | {"map": [4, 5, 4]},
    }
    deploy(ground, client, "wrong", tasks)
    run = client.start("wrong", wait=True)
    assert "dataset sales has no day=9" in client.task(run, "missing").reason
    assert "elements 0 and 2 both write day=4" in client.task(run, "twice").reason
    assert not (tmp_path / "load" / "4").exists()


def test_the_dates_of_a_backfill_write_two_datasets_in_parallel(node, tmp_path):
    ground, client = node
    day = "{{ tick.date }}"
    clean = writer(tmp_path / "clean", "clean", day, "cat in/*/rows")
    tasks = {
        "load": writer(tmp_path / "load", "raw", day, "echo {{ tick.day }}"),
        "clean": clean | {"reads": {f"raw/day={day}": "in"}},
    }
    deploy(ground, client, "daily", tasks, schedule={"cron": "0 0 * * *", "paused": True})
    client.backfills.start("daily", "2020-01-01", "2020-01-03", max_parallel=3)
    until(lambda: [run.state for run in client.runs("daily")] == ["SUCCEEDED"] * 3)
    assert not any(warnings_of(client, run) for run in client.runs("daily"))

    reads = {"clean/day={{ '2020-01-03' | trailing('2d') }}": "in"}
    deploy(ground, client, "report", {"it": {"shell": LIST, "reads": reads}})
    assert client.result(succeed(client, "report"), "it") == {"rows": "2 3"}


def test_calls_name_their_partitions_by_their_first_argument(node, tmp_path):
    _, client = node
    (tmp_path / "calls.py").write_text(CALLS)
    client.apply(tmp_path / "calls.py")
    succeed(client, "calls")


def test_a_running_balance_reads_one_day_and_writes_the_next(node):
    ground, client = node
    add = {
        "shell": "mkdir out/d={{ item }}; echo $(cat in/*/rows) {{ item }} > out/d={{ item }}/rows",
        "map": [1, 2, 3],
        "max_parallel": 1,
        "reads": {"balance/d={{ item - 1 }}": {"folder": "in", "allow_missing": True}},
        "writes": {"balance/d={{ item }}": {"folder": "out", "replace": True}},
    }
    tasks = {"add": add, "last": {"shell": LIST, "reads": {"balance/d=3": "in"}}}
    deploy(ground, client, "balance", tasks, data_rules=3)
    for _ in range(2):
        run = succeed(client, "balance")
        assert (client.result(run, "last"), warnings_of(client, run)) == ({"rows": "1 2 3"}, [])
