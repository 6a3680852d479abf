"""Tests requests of the API on a follower that only the leader can answer."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import Any

import pytest

from grampus.api.backend import WorkerLoad
from grampus.domain.resources.needs import Needs
from grampus.domain.resources.room import Room, Wish
from grampus.errors import NoQuorum, NotLeader, ServerUnreachable
from grampus.ledger.runs.reason_codes import Explanation, Reason, TaskExplanation
from grampus.protocol import GetExplanation, LogChunk, Message, ReadLog, Traffic, VersionTraffic
from grampus.scheduler.core.traffic import TrafficCounts
from grampus.server.api_backend import node_status, traffic
from grampus.server.api_backend.clock_status import ForwardedClockStatus
from grampus.server.api_backend.explain import ForwardedExplainer
from grampus.server.api_backend.leader import NoLeaderClient
from grampus.server.api_backend.logs import ForwardedLogs
from grampus.server.api_backend.traffic import ForwardedTraffic
from grampus.server.api_backend.workers import ForwardedWorkers
from grampus.server.node_port.leader_client import PeerLeaderClient
from grampus.server.node_port.leader_handler import LeaderHandler
from tests.support.looped import looped

CHUNK = LogChunk(0, b"hello", True)
LOAD = WorkerLoad(12, 2**30, "cgroup", "the disk is full", heartbeat=5)


def explanation(code: Any) -> Explanation:
    task = TaskExplanation(task="a", state="READY", reasons=(Reason(code=code, text="why"),))
    return Explanation(
        run="r1", workflow="w", state="RUNNING", reasons=(), tasks=(task,), tasks_left=3
    )


class Server:
    """A server with its own answers, and a connection to the leader."""

    def __init__(self, leads: bool, code: str) -> None:
        self.is_leader = leads
        self.code = code
        self.asked: list[Message] = []
        parts: Any = self
        explainer: Any = self.explain
        self.traffic = ForwardedTraffic(parts, TrafficCounts(), parts, parts)
        self.desk = LeaderHandler(parts, parts, explainer, parts, self.traffic, parts)
        self.doubt = "the clock is 31d ahead"
        self.fault: Exception | None = None
        self.leader: Server | None = None

    # Methods of NodeStatus, LocalLogs, LocalExplainer, OfficeClock and LeaderClient.

    def ticks(self) -> int:
        return 1_000

    def trust(self) -> None:
        self.doubt = ""

    def leads(self) -> bool:
        return self.is_leader

    async def wait_out_takeover(self) -> None:
        """Its scheduler starts at once."""

    def connected(self) -> dict[int, WorkerLoad]:
        return {7: LOAD, 8: WorkerLoad()}

    def room(self, wishes):
        return Room(waiting=3, problems=tuple(wish.group for wish in wishes))

    async def read_own(self, asked: ReadLog) -> None:
        """No attempt ran in its folder."""

    async def read(self, asked: ReadLog) -> LogChunk:
        self.asked.append(asked)
        return CHUNK

    async def explain(self, run: str, task: str | None) -> Explanation | None:
        return explanation(self.code) if run == "r1" else None

    async def request_leader(self, message: Message, within: float) -> Message:
        if self.fault is not None:
            raise self.fault
        assert self.leader is not None
        return await self.leader.desk.answer(message)  # type: ignore[arg-type]


def a_pair() -> tuple[Server, Server]:
    follower, leader = Server(False, "no-master"), Server(True, "no-worker")
    follower.leader = leader
    return follower, leader


def ask(server: Any) -> tuple[ForwardedExplainer, ForwardedLogs, ForwardedWorkers]:
    return (
        ForwardedExplainer(server, server.explain, server),
        ForwardedLogs(server, server, server, server),
        ForwardedWorkers(server, server),
    )


def test_a_follower_returns_the_answers_of_the_leader() -> None:
    async def scenario() -> None:
        follower, leader = a_pair()
        explain, logs, presence = ask(follower)
        assert await explain("r1", None) == explanation("no-worker")
        assert await explain("r1", "a") == explanation("no-worker")
        assert await explain("gone", None) is None
        assert await logs(ReadLog(7, 1, "r1", "a", 1, "stdout", 5, 100)) == CHUNK
        assert leader.asked == [ReadLog(7, 1, "r1", "a", 1, "stdout", 5, 100)]
        assert follower.asked == []
        assert await presence() == leader.connected()
        assert await presence.read_room(()) == Room(waiting=3)
        wish = Wish("gpu", 1, False, Needs(labels=(("zone", ("a", "b")),)))
        assert (await presence.read_room([wish])).problems == ("gpu",)

    asyncio.run(scenario())


def test_the_leader_answers_without_a_request() -> None:
    async def scenario() -> None:
        _, leader = a_pair()
        leader.fault = AssertionError("nobody is asked")
        explain, logs, presence = ask(leader)
        assert await explain("r1", None) == explanation("no-worker")
        assert await logs(ReadLog(7, 1, "r1", "a", 1, "stdout", 0, 1)) == CHUNK
        assert await presence() == leader.connected()

    asyncio.run(scenario())


@pytest.mark.parametrize(
    "fault", [NoQuorum("none leads"), ServerUnreachable("no answer"), NotLeader("not I")]
)
def test_without_a_leader_explanations_use_the_ledger_and_logs_fail(fault: Exception) -> None:
    async def scenario() -> None:
        follower, _ = a_pair()
        follower.fault = fault
        explain, logs, presence = ask(follower)
        assert await explain("r1", None) == explanation("no-master")
        assert await presence() is None
        with pytest.raises(type(fault)):
            await logs(ReadLog(7, 1, "r1", "a", 1, "stdout", 0, 1))

    asyncio.run(scenario())


def test_a_server_that_does_not_lead_any_more_forwards_no_request() -> None:
    async def scenario() -> None:
        follower, leader = a_pair()
        leader.is_leader = False
        leader.leader = follower
        with pytest.raises(NotLeader):
            await leader.desk.answer(GetExplanation("r1", ""))

    asyncio.run(scenario())


def test_a_standalone_node_has_no_leader_to_ask() -> None:
    with pytest.raises(NoQuorum):
        asyncio.run(NoLeaderClient().request_leader(GetExplanation("r1", ""), 1.0))


@looped
async def test_the_counts_of_each_gateway_reach_the_leader(monkeypatch: Any) -> None:
    monkeypatch.setattr(traffic, "RETRY_DELAY_S", 0.001)
    follower, leader = a_pair()
    follower.fault = NoQuorum("none leads")
    counted = VersionTraffic("web", 1, 5, failed=1)
    async with asyncio.TaskGroup() as tasks:
        running = [tasks.create_task(each.traffic.run()) for each in (follower, leader)]
        leader.traffic.on_report(Traffic("a", [counted]))
        follower.traffic.on_report(Traffic("b", [counted]))
        await asyncio.sleep(0.01)
        assert await follower.traffic("web") is None
        follower.fault = None  # it is tried again
        expected = VersionTraffic("web", 1, 10, failed=2)
        for _ in range(1_000):
            found = await follower.traffic("web")
            if found is not None and found.recent == [expected]:
                break
            await asyncio.sleep(0.001)
        else:
            raise AssertionError(found)
        for task in running:
            task.cancel()


@looped
async def test_the_clock_of_the_leader_can_be_confirmed_on_any_server() -> None:
    follower, leader = a_pair()
    follower.doubt = "not this one"
    clock: Any = follower
    doubt = ForwardedClockStatus(follower.leads, clock, follower)
    assert await doubt.get_doubt() == "the clock is 31d ahead"
    assert await doubt.trust() == "the clock is 31d ahead"
    assert (follower.doubt, leader.doubt) == ("not this one", "")
    assert await doubt.trust() == await doubt.get_doubt() == ""
    clock = leader
    leader.doubt = "again"
    own = ForwardedClockStatus(leader.leads, clock, NoLeaderClient())
    assert await own.trust() == "again"
    assert leader.doubt == ""


@looped
async def test_no_other_clock_is_confirmed_if_the_leader_does_not_answer() -> None:
    follower, _ = a_pair()
    follower.fault = NoQuorum("there is no leader")
    clock: Any = follower
    doubt = ForwardedClockStatus(follower.leads, clock, follower)
    with pytest.raises(NoQuorum):
        await doubt.trust()
    assert await doubt.get_doubt() == follower.doubt != ""


class JustElected(Server):
    """Raft has elected this server, and its scheduler starts when `held` is set."""

    def __init__(self) -> None:
        super().__init__(False, "no-worker")
        self.held = asyncio.Event()
        replica = SimpleNamespace(id=2, leader_id=2, is_leader=True)
        self.status = node_status.NodeStatus(replica, self, None)
        self.desk = LeaderHandler(self.status, self, self.explain, self, self.traffic, self)
        self.client = PeerLeaderClient(replica, None, self.desk.answer)


@pytest.mark.parametrize("asks", ["the leader", "a follower"])
@looped
async def test_requests_wait_for_the_scheduler_of_a_new_leader(asks) -> None:
    leader, follower = JustElected(), Server(False, "no-master")
    follower.leader = leader
    client = leader.client if asks == "the leader" else follower
    read = ReadLog(7, 1, "r1", "a", 1, "stdout", 0, 1)
    answers = asyncio.gather(
        ForwardedClockStatus(follower.leads, follower, client).trust(),
        ForwardedLogs(follower, follower, client, follower)(read),
    )
    for _ in range(10):
        await asyncio.sleep(0)
    assert not answers.done()
    leader.held.set()
    assert await answers == ["the clock is 31d ahead", CHUNK]


@looped
async def test_requests_fail_if_the_scheduler_of_a_new_leader_never_starts(monkeypatch) -> None:
    monkeypatch.setattr(node_status, "TAKEOVER_TIMEOUT_S", 0.01)
    with pytest.raises(NotLeader):
        await JustElected().client.request_leader(GetExplanation("r1", ""), 1.0)
