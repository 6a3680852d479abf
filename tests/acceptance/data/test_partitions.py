"""Writers of different partitions run together on a real node, and readers get what they name."""

import re

import pytest
import yaml

from grampus import InvalidInput
from tests.acceptance.data.test_datasets import deploy, succeed, warnings_of
from tests.support.processes.node import Ground, until

LIST = 'cd in; printf \'{"rows": "%s"}\' "$(echo $(cat */rows))" > "$GRAMPUS_OUTPUT"'
PAUSED = {"cron": "0 7 * * *", "paused": True}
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
    deploy(ground, client, "balance", tasks)
    for _ in range(2):
        run = succeed(client, "balance")
        assert (client.result(run, "last"), warnings_of(client, run)) == ({"rows": "1 2 3"}, [])


def put_days(ground, name, folder):
    for day in ("2026-03-01", "2026-03-02", "2026-03-03"):
        (folder / f"day={day}").mkdir(parents=True)
        (folder / f"day={day}/rows").write_text(f"{day[-1]}\n")
    assert ground.cli("dataset", "put", name, str(folder)).returncode == 0


def cures_in(text, dataset):
    return [yaml.safe_load(line) for line in re.findall(rf'`("{dataset}[^`]*)`', text)]


def test_format_3_refuses_the_dates_that_share_their_partitions(node, tmp_path):
    ground, client = node
    put_days(ground, "days/*", tmp_path / "days")
    put_days(ground, "plain", tmp_path / "plain")
    lenient = {"folder": "in", "allow_missing": True}
    reads = {
        "pattern": {"days/day={{ tick.date | strftime('%Y-%m') }}-*": lenient},
        "constant": {"days/day=2026-03-01": "in"},
        "whole": {"days": "in"},
        "week": {"days/day={{ tick.date | trailing('2d') }}": lenient},
        "folder": {"plain/day=2026-03-01": "in"},
    }
    tasks = {name: {"shell": LIST, "reads": each} for name, each in reads.items()}
    refused = ["constant", "pattern", "whole"]
    with pytest.raises(InvalidInput) as caught:
        deploy(ground, client, "shared", tasks, schedule=PAUSED)
    assert sorted(each.message.split()[0] for each in caught.value.problems) == refused

    def failed(run):
        return {x: client.task(run, x) for x in sorted(tasks) if client.task(run, x).reason}

    file = deploy(ground, client, "shared", tasks)
    undated = succeed(client, "shared")
    assert client.start(file, trial=True, wait=True).state == "SUCCEEDED"
    again = ground.cli(
        "run", "start", str(file), "--trial", "--like", undated.id, "--from", "whole", "--wait"
    )
    assert again.returncode == 0, again.stderr
    assert list(failed(client.start(file, trial=True, tick="2026-03-02", wait=True))) == refused
    found = failed(client.start("shared", tick="2026-03-02", wait=True))
    assert list(found) == refused
    assert not any(found[name].attempts for name in ("pattern", "constant"))

    cures = cures_in(found["whole"].reason, "days")
    cured = {f"t{n}": {"shell": LIST, "reads": each} for n, each in enumerate(cures)}
    deploy(ground, client, "cured", cured, schedule=PAUSED)
    run = client.start("cured", tick="2026-03-02", wait=True)
    assert [client.result(run, name)["rows"] for name in cured] == ["2", "1 2", "1 2 3"]

    # A sub-workflow has the ticks of its top run.
    deploy(ground, client, "month", {"a": tasks["pattern"]})
    for cron, state in (("0 0 1 * *", "SUCCEEDED"), ("0 0 * * *", "FAILED")):
        schedule = PAUSED | {"cron": cron}
        deploy(ground, client, "caller", {"a": {"workflow": "month"}}, schedule=schedule)
        assert client.start("caller", tick="2026-03-01", wait=True).state == state

    converted = ground.cli("dataset", "convert", "plain")
    assert converted.returncode == 0
    (line,) = (x for x in converted.stderr.splitlines() if "would fail" in x)
    assert "dates of shared would fail: folder reads plain/day=2026-03-01" in line
    assert cures_in(line, "plain")[0] == {"plain/day={{ tick.date }}": "in"}


def test_format_3_knows_a_table_from_its_writers(node):
    ground, client = node
    load = {"shell": "mkdir out/day=1; echo > out/day=1/rows", "writes": {"fresh/day=1": "out"}}
    tasks = {"load": load, "whole": {"shell": LIST, "reads": {"fresh": "in"}}}
    with pytest.raises(InvalidInput, match="whole reads all of fresh"):
        deploy(ground, client, "own_writer", tasks, schedule=PAUSED)
    tasks["one"] = {"shell": LIST, "reads": {"fresh/day=1": "in"}}
    deploy(ground, client, "own_writer", tasks, atomic=True)
    with pytest.raises(InvalidInput, match="one reads fresh/day=1"):
        deploy(ground, client, "other", {"one": tasks["one"]}, schedule=PAUSED)
    run = client.start("own_writer", tick="2026-03-01", wait=True)
    assert all("own partitions" in client.task(run, x).reason for x in ("whole", "one"))
