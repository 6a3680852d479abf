"""Requests of a run that an alert has started pass its chain on."""

from __future__ import annotations

import random

import msgspec
import pytest

from grampus.clock import SystemClock
from grampus.ledger.actor import without_actor
from grampus.ledger.alerts.chains import find_requesting_chain
from grampus.ledger.alerts.commands import AfterAlert
from grampus.ledger.runs.commands import SubmitRun
from grampus.sdk.client import Client
from tests.integration.cli_node import found
from tests.support.waiting import PATIENCE

HANDLER = "k3v9x2m4q7ab"


@pytest.mark.parametrize(
    ("sender", "chain"), [(HANDLER, ("test", 0)), ("", ("", 0)), ("curl", ("test", 1))]
)
def test_a_run_has_the_chain_of_who_starts_it(tmp_path, monkeypatch, sender, chain):
    file = tmp_path / "w.yaml"
    file.write_text("workflow: w\ntasks: {a: {shell: 'true'}}\n")
    with found(tmp_path, monkeypatch) as node, Client() as client:
        client.apply(file)
        now = SystemClock().now()
        node.command(SubmitRun(now, HANDLER, "w", 1, b"{}", "alert:grampus-c-1", 0, now))
        monkeypatch.setenv("GRAMPUS_RUN", sender)
        if sender == "curl":
            monkeypatch.setattr("grampus.http_client.transport.run_header", dict)
        run = client.start("w").id
        assert node.ask(node.reads.query(find_requesting_chain, run, now)) == chain


def test_a_large_event_carries_the_chain_too(tmp_path, monkeypatch):
    file = tmp_path / "w.yaml"
    file.write_text("workflow: w\ntasks: {a: {shell: 'true'}}\n")
    with found(tmp_path, monkeypatch) as node, Client(timeout=PATIENCE) as client:
        client.apply(file)
        now = SystemClock().now()
        node.command(SubmitRun(now, HANDLER, "w", 1, b"{}", "alert:grampus-c-1", 0, now))
        monkeypatch.setenv("GRAMPUS_RUN", HANDLER)
        proposed, apply = [], node.apply
        monkeypatch.setattr(node, "apply", lambda each: proposed.extend(each) or apply(each))
        assert client.send_event("a", random.Random(1).randbytes(300_000).hex()).created
        assert (
            msgspec.msgpack.decode(without_actor(proposed[-1]))[0]
            == AfterAlert.__struct_config__.tag
        )
