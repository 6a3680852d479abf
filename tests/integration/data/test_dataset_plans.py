"""What plans, waits and restores say about datasets, with the real API and the real ledger."""

from __future__ import annotations

import pytest

from grampus.domain.run import AttemptState
from grampus.domain.workflow import DatasetWrite, Schedule, Shell, StartWorkflow, Task, Workflow
from grampus.errors import Refused
from grampus.ledger.datasets.commands import OfferChange
from grampus.ledger.runs.commands import (
    ApplyWorkflow2,
    BeginLeadership,
    OpenWorkerSession,
    ReportAttempt,
    StartAttempts,
    pack_definition,
)
from grampus.ledger.versions import newest
from grampus.sdk.client import Client
from grampus.server.bootstrap.repeated_work import mark_repeated_work
from tests.integration.cli_node import caller, found
from tests.support.worlds.datasets_site import change, writer

DAILY = Schedule(cron="0 0 * * *")


@pytest.fixture
def node(tmp_path, monkeypatch):
    with found(tmp_path, monkeypatch) as node:
        node.epoch = node.command(BeginLeadership(1, "n", 1))
        node.session = node.command(OpenWorkerSession(1, "w1", "i", "m", "b", True, "default", 4))
        publish(node, Workflow("load", (writer(), Task("tell", Shell("true"), ("load",)))))
        yield node


@pytest.fixture
def grampus(node, capsys):
    return caller(capsys)


def publish(node, workflow):
    node.command(ApplyWorkflow2(1, workflow.name, newest(), pack_definition(workflow.content())))


def start(node, run, index=0):
    (n,) = node.command(StartAttempts(1, node.epoch, node.session, run, [(index, 1)]))
    return n


def finish(node):
    with Client() as client:
        run = client.submit("load").id
    for index in range(2):
        n = start(node, run, index)
        node.command(OfferChange(2, node.session, n, change("one")))
        done = AttemptState.SUCCEEDED
        node.command(ReportAttempt(2, node.session, n, done, 2, 0, "", (), None, 0, 0))
    return run


def test_a_rerun_says_that_it_runs_on_top_of_the_latest_version(node, grampus):
    run, text = finish(node), "on top of the latest version of dataset shop"
    assert text not in grampus("run", "retry", run, "--from", "tell", "--dry-run")[2]
    assert text in grampus("run", "retry", run, "--from", "load", "--dry-run")[2]
    assert text in grampus("run", "retry", run, "--from", "load")[2]
    assert text in grampus("run", "retry", finish(node), "--from", "load", "--latest")[2]


def test_a_backfill_says_that_a_cursor_does_not_go_back(node, grampus):
    publish(node, Workflow("outer", (Task("sub", StartWorkflow("load")),), schedule=DAILY))
    publish(node, Workflow("plain", (Task("a", Shell("true")),), schedule=DAILY))
    dates = "--from", "2020-01-01", "--to", "2020-01-02", "--dry-run"
    assert "cursor in it doesn't go back" in grampus("backfill", "start", "outer", *dates)[2]
    assert "cursor" not in grampus("backfill", "start", "plain", *dates)[2]


def test_a_restore_lists_the_datasets(node, tmp_path):
    finish(node)
    node._copy_ledger(tmp_path / "copy.db")
    (dataset,) = mark_repeated_work(tmp_path / "copy.db", 5, hold=False).datasets
    assert (dataset.name, dataset.version) == ("shop", 1)


def test_a_writer_that_waits_for_another_writer_of_its_dataset_fails(node, grampus, monkeypatch):
    with Client() as client:
        holder, other = (client.submit("load").id for _ in range(2))
    start(node, holder)
    monkeypatch.setenv("GRAMPUS_RUN", holder)
    monkeypatch.setenv("GRAMPUS_TASK", "load")
    cycle = f"{holder}/load waits for run {other} of load, whose task load waits to write dataset"
    with Client() as client, pytest.raises(Refused, match=cycle):
        client.wait(other, timeout=30)
    code, _, err = grampus("run", "wait", other, "--timeout", "30s")
    assert (code, cycle in " ".join(err.split())) == (4, True), err


def test_a_backfill_of_partitions_says_whether_it_replaces_them(node, grampus):
    def plan(replaces):
        entry = DatasetWrite("data", ("day={{ tick.date }}",), replaces)
        load = Task("load", Shell("true"), writes={"shop": entry})
        publish(node, Workflow("days", (load,), schedule=DAILY))
        dates = "--from", "2026-01-01", "--to", "2026-01-03"
        code, out, err = grampus("backfill", "start", "days", *dates, "--dry-run")
        assert (code, "take turns" in out + err) == (0, False)
        return out + err

    assert "replaces the partitions" in plan(replaces=True)
    assert "appends" not in plan(replaces=False)  # The dataset is still empty.
    finish(node)
    assert "without its own earlier rows" in plan(replaces=False)
