"""A correction reaches its readers, and a table at the limit causes no election."""

import sys

import pytest

from grampus.domain.datasets.partition_names import MAX_PARTITIONS
from tests.acceptance.cluster.test_cluster_leases import Town
from tests.acceptance.data.test_datasets import deploy, succeed, warnings_of
from tests.acceptance.data.test_partitions import LIST
from tests.support.processes.node import Ground

FILL = """
import sys
from pathlib import Path
for day in range(int(sys.argv[1])):
    Path(f"out/day={day}").mkdir()
    Path(f"out/day={day}/rows").write_text(f"{day}\\n")
"""


def deploy_fill(ground, client, count):
    """Its list of changes is too long for a report."""
    everything = {"sales/*": {"folder": "out", "replace": True}}
    tasks = {
        "fill": {"shell": f"{sys.executable} fill.py {count}", "writes": everything},
        "check": {"shell": f"test $(ls in | wc -l) = {count}", "reads": {"sales": "in"}},
    }
    deploy(ground, client, "fill", tasks, {"fill.py": FILL}, atomic=True)


def test_a_put_outdates_the_dates_that_read_it_and_a_backfill_repairs_them(tmp_path):
    ground = Ground(tmp_path)
    with ground.up("--slots", "2"), ground.client(120) as client:
        deploy_fill(ground, client, 50)
        succeed(client, "fill")
        reads = {"sales/day={{ tick.day }}": {"folder": "in", "dated": True}}
        report = {"it": {"shell": LIST, "reads": reads}}
        deploy(ground, client, "report", report, schedule={"cron": "0 0 * * *", "paused": True})

        def backfill(runs, **options):
            started = client.backfills.start("report", "2020-01-01", "2020-01-02", **options)
            assert client.backfills.wait(started.id).state == "SUCCEEDED"
            assert [run.state for run in client.runs("report")] == ["SUCCEEDED"] * runs

        backfill(2)
        (tmp_path / "fix" / "day=1").mkdir(parents=True)
        (tmp_path / "fix" / "day=1" / "rows").write_text("corrected")
        said = ground.cli("dataset", "put", "sales/day=1", str(tmp_path / "fix")).stderr
        client.datasets.delete("sales/day=2")
        done = ground.cli(*said.splitlines()[-1].split()[1:])
        assert "done      1 of 1" in done.stdout
        repair = next(iter(client.runs("report")))
        assert client.result(repair, "it") == {"rows": "corrected"}
        assert not warnings_of(client, repair)

        client.wait(later := client.start("report", tick="2020-01-01"), timeout=120)
        for options in (["--dry-run"], ["--latest", "--dry-run"], ["--wait"]):
            said = ground.cli("run", "retry", repair.id, "--from", "it", *options).stderr
            assert f"error: the later run {later.id} has succeeded" in said


@pytest.mark.raft
@pytest.mark.more_seeds
@pytest.mark.timeout(900)
def test_a_table_at_the_limit_causes_no_election(tmp_path):
    town = Town(tmp_path)
    try:
        town.grow()
        town.worker("w1")
        with town.client(60) as client:
            term = town.settled(3).term
            deploy_fill(town, client, MAX_PARTITIONS)
            client.datasets.undo(succeed(client, "fill").id)
            client.datasets.restore("sales@1")
            client.datasets.delete("sales/day=*")
            client.datasets.delete("sales")
            assert town.settled(3).term == term
    finally:
        town.end()
