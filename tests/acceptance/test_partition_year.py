"""A year is backfilled on disks that can't hold it, through the loss of a worker and the leader."""

import os
import random
import subprocess
from collections import Counter
from datetime import date, timedelta

import pytest

from tests.acceptance.node import until
from tests.acceptance.test_cluster_leases import Town
from tests.acceptance.test_datasets import deploy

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
