"""What apply version 14 added: the five rules of data, pauses that end, and exported tables."""

from datetime import UTC, datetime

from tests.promises.analytics import succeeded, write_files

PROJECT = {
    "grampus.yaml": "project: harbour\nformat: 3\nworkflows: [harbour.yaml, prices.py]\n",
    "harbour.yaml": """
workflow: land
schedule: {cron: "0 2 * * *", start: 2026-03-01, end: 2026-03-05}
tasks:
  load:
    shell: mkdir crabs/day={{ tick.date }} && echo {{ tick.day }} > crabs/day={{ tick.date }}/rows
    writes: {"crabs/day={{ tick.date }}": {folder: crabs, replace: true}}
---
workflow: so_far
schedule: {cron: "0 7 * * *", start: 2026-03-01, end: 2026-03-05}
tasks:
  report:
    shell: echo rows=$(cat crabs/*/rows) >> $GRAMPUS_OUTPUT
    reads: {"crabs/day={{ tick.date | floor('mo') | through(tick.date) }}": crabs}
---
workflow: dredge
schedule: {cron: "0 0 1 1 *"}
tasks: {dig: {shell: "true"}}
""",
    "prices.py": """
from grampus import task, workflow


@task
def quote() -> list:
    return [{"fish": "cod", "price": 4}, {"fish": "eel", "price": 9}]


@workflow
def prices():
    quote()
""",
}
END_OF_PAUSE = datetime(2037, 1, 1, tzinfo=UTC)
TABLE = ["fish,price", "cod,4", "eel,9"]


def fill_ruled_data(client, ground):
    """Rows for the first day arrive after the second day's report has read it."""
    client.deploy(write_files(ground.folder / "harbour", PROJECT))
    client.backfills.wait(client.backfills.start("land", "2026-03-01", "2026-03-03").id, 90)
    succeeded(client, client.start("so_far", tick="2026-03-02"))
    late = write_files(ground.folder / "late", {"day=2026-03-01/rows": "1 late\n"})
    client.datasets.put("crabs/day=2026-03-01", late)
    succeeded(client, client.submit("prices"))
    assert download_prices(client, ground) == TABLE
    client.pause_schedule("dredge", until=END_OF_PAUSE)


def download_prices(client, ground):
    (run,) = client.runs("prices")
    client.download_table(run, "quote", ground.folder / "prices.csv")
    return (ground.folder / "prices.csv").read_text().splitlines()


def check_ruled_data(client, ground, *, is_converted):
    (stale,) = client.runs("so_far")
    assert client.result(stale, "report") == {"rows": "1 2"}
    repair = client.backfills.start("so_far", only="outdated")
    assert client.backfills.wait(repair.id, 90).succeeded == 1
    repaired, *_ = client.runs("so_far")
    assert client.result(repaired, "report") == {"rows": "1 late 2"}

    assert download_prices(client, ground) == TABLE
    (dredge,) = [each for each in client.schedules() if each.workflow == "dredge"]
    assert (dredge.paused, dredge.paused_until) == (True, END_OF_PAUSE)
    deployed = client.deploy(write_files(ground.folder / "harbour", PROJECT))
    # A converted version has options that its file lacks.
    (land,) = [each for each in deployed.items if each.name == "land"]
    assert (land.change != "same") == is_converted
    deployed = client.deploy(write_files(ground.folder / "harbour", PROJECT))
    assert {each.change for each in deployed.items} == {"same"}
