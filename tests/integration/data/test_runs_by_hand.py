"""What the API does with a run that has no tick, once its workflow has run for a date."""

from __future__ import annotations

import re
from datetime import UTC, datetime

import pytest

from grampus.domain.datasets.partitions import Partition, PartitionChange
from grampus.domain.datasets.runs_by_hand import GIVEN_DAY
from grampus.domain.run import AttemptState
from grampus.domain.workflow import (
    DatasetWrite,
    Param,
    Schedule,
    Shell,
    Task,
    Workflow,
)
from grampus.errors import Refused
from grampus.ledger.datasets.commands import OfferPartitions, StagePartitions, in_pieces
from grampus.ledger.runs.apply.datasets.partition_stages import attempt_stage
from grampus.ledger.runs.commands import ReportAttempt
from grampus.sdk.client import Client
from tests.integration.data.test_dataset_plans import node, publish, start  # noqa: F401
from tests.support.worlds.datasets_site import blob

#: The clock of the server stands at noon of January 4.
NOON = round(datetime(2027, 1, 4, 12, tzinfo=UTC).timestamp() * 1000)
DAILY = Schedule(cron="0 2 * * *")
DAY = Param("day", default="{{ tick.date }}")


@pytest.fixture
def client(node, monkeypatch):  # noqa: F811
    monkeypatch.setattr("grampus.clock.SystemClock.now", lambda _: NOON)
    with Client() as client:
        yield client


@pytest.fixture
def loaded(node, client):  # noqa: F811
    """Returns a function that runs `sales` for a date, and then publishes another definition."""

    def load(date, *tasks, **options):
        whole = Task("copy", Shell("true"), writes={"sales": "out"})
        publish(node, Workflow("sales", (whole,), schedule=DAILY))
        n, part = start(node, client.submit("sales", tick=date).id), f"day={date}"
        change = PartitionChange(part, Partition(part, blob(part), 1, 1, b"1"))
        key = node.session, n
        node.command(StagePartitions(2, "sales", attempt_stage(*key), *in_pieces([change])))
        node.command(OfferPartitions(2, *key, "sales", 1, 1, 0))
        node.command(ReportAttempt(2, *key, AttemptState.SUCCEEDED, 2, 0, "", (), None, 0, 0))
        publish(node, Workflow("sales", tasks, **{"schedule": DAILY} | options))

    return load


@pytest.fixture
def mark_of(node):  # noqa: F811
    def read(run):
        request = node._ledger.database.value("SELECT request FROM run WHERE id = ?", (run.id,))
        return "".join(request.partition("+")[1:])

    return read


def copy(partition="day={{ tick.date }}", command="true", **options):
    writes = {"sales": DatasetWrite("out", (partition,))}
    return Task("copy", Shell(command), writes=writes, **options)


@pytest.mark.parametrize("name", ["day={{ tick.date }}", "day={{ params.day }}"])
def test_it_is_refused_at_its_start_and_the_advice_works(loaded, client, name):
    params = DAY, Param("region", default="eu"), Param("since", default="{{ tick.yesterday }}")
    loaded("2027-01-04", copy(name), params=params)
    with pytest.raises(Refused, match="can't change sales/day=2027-01-04") as refusal:
        client.submit("sales", {"region": "us", "since": "2020-01-01"})
    (tick,) = re.findall(r"grampus run start sales --tick (\S+)\.", str(refusal.value))
    run = client.run(client.submit("sales", tick=tick).id)
    assert run.tick == datetime(2027, 1, 4, 2, tzinfo=UTC)


@pytest.mark.parametrize(
    "options",
    [
        {"params": (DAY,)},
        {
            "params": (Param("day", required=True),),
            "schedule": Schedule(cron="0 2 * * *", params={"day": "{{ tick.yesterday }}"}),
        },
    ],
)
def test_it_may_run_if_you_give_the_day(loaded, client, mark_of, options):
    loaded("2027-01-04", copy("day={{ params.day }}"), **options)
    assert mark_of(client.submit("sales", {"day": "2027-01-04"})) == GIVEN_DAY


@pytest.mark.parametrize(
    ("date", "task"),
    [
        ("2027-01-03", copy()),
        ("2027-01-04", copy(when="{{ false }}")),
        ("2027-01-04", copy("day={{ item }}", map=["2027-01-04"])),
        ("2027-01-04", copy("*")),
    ],
)
def test_it_starts_unless_its_names_show_the_overlap(loaded, client, mark_of, date, task):
    loaded(date, task)
    assert mark_of(client.submit("sales")) == ""


def test_a_batch_has_the_same_rules_and_can_be_repeated(loaded, client, mark_of):
    loaded("2027-01-04", copy("day={{ params.day }}"), params=(DAY,))
    runs = [{"workflow": "sales", "id": "a" * 12}, {"workflow": "sales", "id": "b" * 12}]
    runs[1]["params"] = {"day": "2027-01-04"}
    for _ in range(2):
        refused, started = client.submit_many(runs)
        assert "--tick" in str(refused.problem)
        assert started.problem is None
    assert mark_of(client.run("b" * 12)) == GIVEN_DAY
    first, again = (client.submit("sales", {"day": "2027-01-04"}, key="k") for _ in range(2))
    assert (again.id, again.created) == (first.id, False)
