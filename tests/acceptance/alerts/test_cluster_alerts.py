"""Alerts of a real cluster whose leader dies: before a message is sent, and while its receiver has
it but has not answered yet."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest

from grampus.errors import GrampusError
from tests.support.fakes.receivers import Answer, WebReceiver
from tests.support.processes.cluster import Site, site
from tests.support.processes.node import until

pytestmark = [pytest.mark.raft, pytest.mark.timeout(300)]
FLOW = """workflow: nightly
notify: {on: [failed], to: hook}
tasks: {load: {shell: "echo bad row >&2; exit 3"}}
"""


@pytest.fixture
def web() -> Iterator[WebReceiver]:
    receiver = WebReceiver()
    yield receiver
    receiver.close()


def fail(ground: Site) -> str:
    """Runs the workflow, and returns the id of its run, which has failed."""
    with ground.client() as client:
        run = client.start("nightly", wait=True)
        assert run.state == "FAILED"
        return run.id


def prepare(ground: Site, web: WebReceiver) -> None:
    ground.grow()
    ground.worker("w")
    with ground.client() as client:
        client.connections.put("hook", web.url, kind="webhook")
        client.apply(ground.write("nightly.yaml", FLOW))


def is_sent(ground: Site, count: int) -> bool:
    """Returns True if so many messages were sent, and none is under way. False during an
    election."""
    with suppress(GrampusError), ground.client() as client:
        messages = list(client.alerts.log())
        return len(messages) == count and all(each.state == "sent" for each in messages)
    return False


def test_each_failure_is_told_although_leaders_die(tmp_path: Path, web: WebReceiver) -> None:
    with site(tmp_path) as ground:
        prepare(ground, web)
        # Nothing was sent yet: the next leader does it, once.
        first = fail(ground)
        leader = ground.leader()
        ground.kill(leader)
        until(lambda: is_sent(ground, 1))
        (request,) = web.received
        assert request.body["title"] == "nightly failed at load: exit code 3: bad row"
        assert request.body["alerts"][0]["run"] == first
        assert request.body["may_have_come_before"] is False
        ground.launch(leader).ready()
        ground.settled(3)

        # The receiver has the message, and the leader dies before its answer.
        web.answers = [Answer(delay=60), Answer()]
        second = fail(ground)
        until(lambda: len(web.received) == 2)
        ground.kill(ground.leader())
        until(lambda: is_sent(ground, 2))
        again, repeated = web.received[1:]
        assert again.body["alerts"][0]["run"] == repeated.body["alerts"][0]["run"] == second
        assert again.headers["idempotency-key"] == repeated.headers["idempotency-key"]
        assert repeated.body["may_have_come_before"] is True


@pytest.mark.covered_by(
    "acceptance/alerts/test_cluster_alerts.py::test_each_failure_is_told_although_leaders_die",
    "simulation/test_alert_deliveries.py::test_each_alert_arrives_and_twice_only_with_the_mark",
)
def test_a_leader_that_stands_still_sends_nothing_twice(tmp_path: Path, web: WebReceiver) -> None:
    with site(tmp_path) as ground:
        prepare(ground, web)
        fail(ground)
        stopped = ground.leader()
        ground.hold(stopped)
        until(lambda: is_sent(ground, 1))
        ground.go_on(stopped)
        ground.settled(3)
        fail(ground)
        until(lambda: is_sent(ground, 2))
        assert len(set(web.ids)) == len(web.received) == 2
