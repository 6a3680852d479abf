"""Webhooks while leaders are killed: each event starts exactly one run, in order."""

from __future__ import annotations

import itertools
import random
import threading
from pathlib import Path

import httpx
import pytest

from grampus.sdk.answers import SavedHook
from tests.support.processes.cluster import Site, site
from tests.support.processes.node import until

pytestmark = pytest.mark.raft
EVENTS = 120
FLOW = """
workflow: ship
schedule: {event: hook/orders, overlap: allow, params: {order: "{{ event.order }}"}}
params: {order: {type: int}}
tasks: {send: {shell: "true"}}
"""


def send_all(ground: Site, hook: SavedHook, sent: list[int]) -> None:
    """Sends each event until a server accepts it, as services do: also if it may have come."""
    urls = itertools.cycle([f"http://{ground.address(name)}{hook.path}" for name in "abc"])
    headers = {"Authorization": f"Bearer {hook.token}"}
    with httpx.Client(timeout=2.0) as service:
        for order in range(EVENTS):
            for url in urls:
                try:
                    answer = service.post(
                        url, json={"order": order}, headers=headers | {"webhook-id": f"o{order}"}
                    )
                except httpx.HTTPError:
                    continue
                if answer.status_code == 202:
                    break
                assert answer.status_code >= 429, answer.text
            sent.append(order)


def test_each_event_starts_one_run_while_leaders_die(tmp_path: Path) -> None:
    with site(tmp_path) as ground:
        ground.grow()
        ground.worker("w1")
        flow = ground.write("ship.yaml", FLOW)
        done = ground.cli("workflow", "apply", str(flow))
        assert done.returncode == 0, done.stderr
        with ground.client() as client:
            hook = client.put_hook("orders")
        sent: list[int] = []
        sender = threading.Thread(target=send_all, args=(ground, hook, sent), daemon=True)
        sender.start()
        for count in (EVENTS // 4, EVENTS // 2):
            until(lambda count=count: len(sent) >= count)
            leader = ground.leader()
            ground.kill(leader)
            ground.launch(leader).ready()
        sender.join(90)
        assert len(sent) == EVENTS
        with ground.client() as client:
            until(lambda: sum(run.final for run in client.runs("ship")) == EVENTS)
            runs = sorted(client.runs("ship"), key=lambda run: run.seq)
            assert [run.params["order"] for run in runs] == list(range(EVENTS))
            # A server without a leader refuses requests.
            outcomes = [tick.outcome for tick in client.ticks("ship") if tick.outcome != "refused"]
            assert outcomes == ["run"] * EVENTS
        # Compressed, this is nearly as large as an entry of the log can be.
        noise = random.Random(1).randbytes(750_000).hex()
        for order, name in enumerate("abc", EVENTS):
            url = f"http://{ground.address(name)}{hook.path}?token={hook.token}"
            answer = httpx.post(url, json={"order": order, "noise": noise}, timeout=30)
            assert answer.status_code == 202, answer.text
            assert httpx.post(f"{url}x").status_code == 401
        with ground.client() as client:
            until(lambda: len(list(client.runs("ship"))) == EVENTS + 3)
            until(lambda: client.hooks()[0].refusal == "the token is wrong")
