"""A year is backfilled on disks that can't hold it, through the loss of a worker and the leader."""

import json
import os
import random
import subprocess
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from datetime import date, timedelta

import pytest

from grampus.domain.datasets.partition_names import MAX_PARTITIONS
from tests.acceptance.cluster.test_cluster_leases import Town
from tests.acceptance.data.test_datasets import deploy
from tests.support.processes.node import until

pytestmark = [pytest.mark.raft, pytest.mark.more_seeds, pytest.mark.timeout(1200)]
DAYS = [date(2013, 1, 1) + timedelta(n) for n in range(365)]
DISK_BYTES = 24 * 1024**2
TODAY = "day={{ tick.date }}"
SUM = "awk '{miles[$1] += $2} END {for (carrier in miles) print carrier, miles[carrier]}'"


def on_own_disk(folder):
    """Returns a prefix for commands. No other process sees what they put into the folder."""
    script = f'mkdir "$0" && mount -t tmpfs -o size={DISK_BYTES},mode=700 tmpfs "$0" && exec "$@"'
    return ["unshare", "--mount", "sh", "-c", script, str(folder)]


@pytest.fixture
def town(tmp_path):
    if os.geteuid() or subprocess.run([*on_own_disk(tmp_path / "probe"), "true"]).returncode:
        pytest.skip("only root can mount a small file system")
    made = Town(tmp_path)
    try:
        made.grow()
        for name in ("w1", "w2", "w3"):
            made.worker(name, prefix=on_own_disk(made.folder_of(name)))
        yield made
    finally:
        made.end()


def write_flights(file, chance):
    rows = (
        f"{chance.choice('ABCDE')} {chance.randrange(5000)} {chance.randbytes(400).hex()}\n"
        for _ in range(100)
    )
    file.write_text("".join(rows))


def miles_by_carrier(files):
    totals = Counter()
    for file in files:
        for carrier, miles, *_ in map(str.split, file.read_text().splitlines()):
            totals[carrier] += int(miles)
    return totals


def tasks_for(source):
    output, week = {"folder": "out", "replace": True}, "day={{ tick.date | trailing('7d') }}"
    return {
        "load": {
            "shell": f"mkdir out/{TODAY} && cp {source}/{TODAY} $(mktemp -p out/{TODAY})",
            "writes": {f"flights/{TODAY}": output},
        },
        "report": {
            "shell": f"mkdir out/{TODAY} && {SUM} in/*/* > out/{TODAY}/rows",
            "reads": {f"flights/{week}": {"folder": "in", "allow_missing": True}},
            "writes": {f"weekly/{TODAY}": output},
        },
    }


def test_every_report_has_the_rows_of_plain_files_after_a_correction(town, tmp_path):
    (source := tmp_path / "source").mkdir()
    files, chance = [source / f"day={day}" for day in DAYS], random.Random(1)
    for file in files:
        write_flights(file, chance)
    assert sum(file.stat().st_size for file in files) > DISK_BYTES
    with town.client(120) as client:

        def start(first, last, **options):
            return client.backfills.start("year", str(first), str(last), max_parallel=12, **options)

        def finish(backfill):
            assert client.backfills.wait(backfill.id).state == "SUCCEEDED"

        schedule = {"cron": "0 3 * * *", "paused": True}
        deploy(town, client, "year", tasks_for(source), schedule=schedule)
        year = start(DAYS[0], DAYS[-1])
        until(lambda: len(list(client.runs("year"))) >= 40, 300, 0.5)
        leader = town.leader()
        town.kill_worker("w1")
        town.kill(leader)
        town.leader(among=town.others(leader))
        town.launch(leader).ready()
        finish(year)

        write_flights(files[184], chance)
        finish(start(DAYS[184], DAYS[184], only="all"))
        finish(start(DAYS[0], DAYS[-1], only="outdated"))
        client.datasets.get("weekly", tmp_path / "weekly")
    for number, day in enumerate(DAYS):
        report = (tmp_path / "weekly" / f"day={day}").iterdir()
        assert miles_by_carrier(report) == miles_by_carrier(files[: number + 1][-7:]), day


def add_up(table, **reads):
    """Returns a task that writes the sum of all numbers that it reads."""
    entries = {
        f"{name}/day={{{{ {days} }}}}": {"folder": f"in/{name}", "allow_missing": True}
        for name, days in reads.items()
    }
    return {
        "shell": f"mkdir out/{TODAY} && find in -type f | xargs cat"
        f" | awk '{{n += $1}} END {{print n}}' > out/{TODAY}/rows",
        "reads": entries,
        "writes": {f"{table}/{TODAY}": {"folder": "out", "replace": True}},
    }


#: For each report: its task, and the days that the date with a number adds up.
REPORTS = {
    "week": (add_up("week", miles="tick.date | trailing('7d')"), lambda n: DAYS[: n + 1][-7:]),
    "month": (
        add_up("month", miles="tick.date | floor('mo') | through(tick.date)"),
        lambda n: [day for day in DAYS[: n + 1] if day.month == DAYS[n].month],
    ),
    "total": (add_up("total", miles="tick.date", total="tick.yesterday"), lambda n: DAYS[: n + 1]),
}


def test_one_command_repairs_a_year_in_format_3(town, tmp_path):
    (source := tmp_path / "source").mkdir()
    chance = random.Random(1)
    miles = dict.fromkeys(DAYS, 0)

    def deliver(day):
        miles[day] += (amount := chance.randrange(1, 5_000))
        with (source / str(day)).open("a") as file:
            file.write(f"{amount}\n")

    load = {
        "shell": "for back in 0 1 2; do day=$(date -d {{ tick.date }}-$back\\ days +%F);"
        f" [ -e {source}/$day ] && mkdir out/day=$day && cp {source}/$day out/day=$day; done; true",
        "writes": {
            "miles/day={{ tick.date | trailing('3d') }}": {"folder": "out", "replace": True}
        },
    }
    options = {"schedule": {"cron": "0 3 * * *", "paused": True}}
    with town.client(120) as client:

        def fill(days):
            for names in (["load"], REPORTS):
                started = [client.backfills.start(x, str(days[0]), str(days[-1])) for x in names]
                assert {client.backfills.wait(each.id).state for each in started} == {"SUCCEEDED"}

        for name, task in {"load": load, **{x: task for x, (task, _) in REPORTS.items()}}.items():
            deploy(town, client, name, {name: task}, **options)
        for day in DAYS:
            deliver(day)
        fill(DAYS[:-2])
        deliver(DAYS[-4])  # A late file, within the lookback of the next night.
        fill(DAYS[-2:])
        deliver(DAYS[73])
        client.start("load", tick=str(DAYS[73]), wait=True)

        servers = ",".join(f"http://{town.address(name)}" for name in town.ports)
        town.env |= {
            "GRAMPUS_SERVER": servers,
            "GRAMPUS_TOKEN_FILE": f"{town.folder_of('a')}/token",
        }
        words = "backfill start load --only outdated --dependents --wait -o json".split()
        before = len(list(client.runs("total")))
        with ThreadPoolExecutor() as pool:
            repair = pool.submit(town.cli, *words, timeout=900)
            until(lambda: len(list(client.runs("total"))) >= before + 20, 300, 0.5)
            town.kill(leader := town.leader())
            town.leader(among=town.others(leader))
            town.launch(leader).ready()
        assert repair.result().returncode == 0, repair.result()
        repaired = json.loads(repair.result().stdout)["backfills"]
        assert {each["workflow"] for each in repaired} == set(REPORTS)
        for name, (_, days_of) in REPORTS.items():
            client.datasets.get(name, tmp_path / "got" / name)
            got = [int((tmp_path / f"got/{name}/day={day}/rows").read_text()) for day in DAYS]
            assert got == [sum(miles[day] for day in days_of(n)) for n in range(len(DAYS))], name

        # The largest write, which outdates all those dates, causes no election.
        term = town.settled(3).term
        for number in range(MAX_PARTITIONS):
            (folder := tmp_path / f"all/day={DAYS[0] + timedelta(number)}").mkdir(parents=True)
            (folder / "rows").write_text("1\n")
        client.datasets.put("miles", tmp_path / "all", replace=True)
        outdated = {each.name: each.outdated for each in client.workflows()}
        assert outdated == {"load": 0} | dict.fromkeys(REPORTS, len(DAYS))
        assert town.settled(3).term == term
