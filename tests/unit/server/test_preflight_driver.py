"""The leader's side of a preflight, with a real ledger and versions whose answers you choose."""

import asyncio
from contextlib import asynccontextmanager
from itertools import count, cycle
from unittest.mock import AsyncMock

import pytest

from grampus.api.service_calls import ServiceReply
from grampus.datasets.records.segments import Record
from grampus.domain.answer_quality import Quality
from grampus.domain.model import Manifest, ModelFile, ModelFormat
from grampus.domain.service import ADMIT_UNTRIED, retry_advice
from grampus.domain.workflow import Recording, Shell, Task, Workflow
from grampus.ledger.runs.commands import ApplyWorkflow2, DrainWorker, pack_definition
from grampus.ledger.services.commands import StopService
from grampus.ledger.services.queries.findings import read_findings
from grampus.ledger.services.queries.preflights import list_needless_gates, list_preflights
from grampus.ledger.services.queries.requests import list_probations
from grampus.ledger.services.queries.standbys import list_comparisons
from grampus.protocol import Traffic, VersionTraffic
from grampus.scheduler.core.service_update import judge_probations
from grampus.scheduler.core.traffic import TrafficCounts
from grampus.server.preflight import calls, driver
from grampus.server.preflight.recorded import choose_requests
from tests.support.looped import looped
from tests.support.waiting_async import until
from tests.unit.ledger.test_ledger_service_preflight import Book

GOOD = ServiceReply(200, b"", filled=frozenset({0, 1, 7}))
OPTIONAL = GOOD._replace(output=Quality.EMPTY)
BLANK = OPTIONAL._replace(filled=frozenset({0}))
REFUSED, BUSY = ServiceReply(400, b""), ServiceReply(429, b"")


@pytest.fixture(autouse=True)
def _no_pauses(monkeypatch):
    monkeypatch.setattr(driver, "INTERVAL_S", 0.001)
    monkeypatch.setattr(calls, "BUSY_PAUSES_S", (0,))


class Leader:
    """Plays all parts that the driver uses. The live version repeats its last answer."""

    description = ServiceReply(200, b'{"inputs": [{"data": [0]}]}')
    recent = ()

    def __init__(self, live=(GOOD,), following=GOOD, example="", gate=None, **settings):
        self.book, self.live, self.following = Book(gate=gate, **settings), list(live), following
        self.example, self.ticks = example, count(0, 20_000).__next__
        flow = Workflow("evaluate", (Task("check", Shell("true")),))
        self.book.do(ApplyWorkflow2(self.now(), "evaluate", 3, pack_definition(flow.content())))
        self.counts = TrafficCounts()
        self.book.set(2)
        self.book.settle()

    @asynccontextmanager
    async def leading(self):
        preflights = self.driver = driver.PreflightDriver(
            self, self, self, lambda: self, bytes, self.ask, self.read_recent, self.counts
        )
        running = asyncio.create_task(preflights.run(1))
        yield
        preflights.stop()
        await running

    def gates(self):
        sql = "SELECT state FROM run WHERE workflow = 'evaluate' ORDER BY seq"
        return [state for (state,) in self.book.ledger.database.query(sql)]

    async def ask(self, call):
        if call.json is None:
            return self.description
        if call.credentials["Grampus-Revision"] != "1":
            return self.following
        return self.live.pop(0) if self.live[1:] else self.live[0]

    async def read_recent(self, preflight):
        return list(self.recent)

    def now(self):
        return self.book.at

    async def open(self, _):
        files = (ModelFile("x", 1, ("part",)),)
        yield Manifest(ModelFormat.ONNX, files, "x", example=self.example).content()

    async def propose(self, *commands):
        return [self.book.do(each) for each in commands]

    async def query(self, function, *args):
        return function(self.book.queries, *args)

    query_with_retries = query


@pytest.mark.parametrize(
    ("live", "following", "example", "reason"),
    [
        ([GOOD], BLANK, "", "all its answers had empty values"),
        ([OPTIONAL], BLANK, "x", "all its answers had empty values"),
        ([BUSY, BUSY, GOOD], BLANK, "", "all its answers had empty values"),
        ([BLANK], BLANK, "", ""),
        ([GOOD], OPTIONAL, "x", ""),
        ([BUSY] * 5 + [GOOD], GOOD, "x", ""),
        ([BUSY], OPTIONAL, "x", "it couldn't be tried: a request to m@1"),
        ([BUSY], REFUSED, "", "it couldn't be tried: a request to m@1"),
        ([GOOD], REFUSED, "x", "it refused the example"),
        ([GOOD], None, "", "it couldn't be tried: AttributeError"),
        ([GOOD], REFUSED, "", "it refused a row"),
        ([REFUSED], REFUSED, "x", ""),
        ([GOOD], BUSY, "", "it couldn't be tried"),
    ],
)
@looped
async def test_a_version_is_admitted_only_after_a_successful_check(
    live, following, example, reason
):
    leader = Leader(live, following, example)
    async with leader.leading():
        await until(lambda: not list_preflights(leader.book.queries))
    rejected = leader.book.service().rejected
    assert rejected.startswith(reason) if reason else not rejected


@pytest.mark.parametrize("has_new_leader", [False, True])
@pytest.mark.parametrize("action", ["finish", "reject", "return"])
@looped
async def test_a_gate_that_nobody_waits_for_is_cancelled(action, has_new_leader):
    leader = Leader(gate="evaluate")
    book = leader.book

    def end():
        assert list_needless_gates(book.queries) == []
        book.set(1) if action == "return" else book.by_hand(action)

    async with leader.leading():
        await until(leader.gates)
        if not has_new_leader:
            end()
            await until(lambda: leader.gates() == ["CANCELLED"])
            return
    book.do(StopService(book.at, "web", "ann"))
    end()
    async with leader.leading():
        await until(lambda: leader.gates() == ["CANCELLED"])


@pytest.mark.parametrize(
    ("description", "gate", "story"),
    [
        (Leader.description, None, b"it handled a row with the inputs of m@1"),
        (REFUSED, None, b"m@1 has no working example"),
        (BUSY, None, b"a request to m@1 got status 429"),
        (Leader.description, "missing", b"no such workflow"),
        (Leader.description, "web", b"no such workflow"),
    ],
)
@looped
async def test_the_history_says_what_was_tried(description, gate, story):
    leader = Leader(gate=gate)
    leader.description = description
    async with leader.leading():
        await until(lambda: not list_preflights(leader.book.queries))
    events = leader.book.ledger.database.query("SELECT data FROM service_event")
    assert any(story in data for (data,) in events)


ONE, TWO, TEXT = (GOOD._replace(body=b'{"price": %b}' % x) for x in (b"1.5", b"1.6", b'"high"'))
COMPARED = "it disagrees with m@1 on 2 of 2 example requests"


@looped
async def test_the_findings_outlast_a_change_of_leader_during_the_gate():
    leader = Leader([ONE], TWO, gate="evaluate")
    book = leader.book
    async with leader.leading():
        await until(leader.gates)
    assert COMPARED in read_findings(book.queries, "web")
    leader.following = REFUSED  # Nobody asks it again.
    book.ledger.database.execute("UPDATE run SET state = 'SUCCEEDED' WHERE workflow = 'evaluate'")
    async with leader.leading():
        await until(lambda: not list_preflights(book.queries))
    assert not book.service().rejected
    assert COMPARED in read_findings(book.queries, "web")


@looped
async def test_one_long_timeout_is_repeated():
    leader = Leader([ServiceReply(504, b"")] * 2 + [GOOD])
    leader.ticks = count(0, 300_000).__next__
    async with leader.leading():
        await until(lambda: not list_preflights(leader.book.queries))
    assert not leader.book.service().rejected


@looped
async def test_the_comparison_can_be_turned_off():
    leader = Leader([ONE], TEXT, compares=False)
    async with leader.leading():
        await until(lambda: not list_preflights(leader.book.queries))
    assert read_findings(leader.book.queries, "web") == ["it handled a row with the inputs of m@1"]


@looped
async def test_answers_that_are_too_long_to_compare_get_a_warning():
    leader = Leader([ONE], GOOD._replace(body=b'{"price": 1.5, "map": [', is_cut=True))
    async with leader.leading():
        await until(lambda: not list_preflights(leader.book.queries))
    assert not leader.book.service().rejected
    assert "exceed 1 MiB" in str(read_findings(leader.book.queries, "web"))


@pytest.mark.parametrize(
    ("record", "stored", "replayed"),
    [(Recording(), 0, 20), (Recording(), 100, 100), (None, 10, 10)],
)
@looped
async def test_it_waits_for_the_first_records_to_be_stored(record, stored, replayed, monkeypatch):
    records = [Record(0, 1, b"r", "m@1", 1, 200, b"/p", b"%d" % n, b"") for n in range(100)]
    read = AsyncMock(side_effect=[choose_requests("web", records[:n]) for n in (stored, 20)])
    monkeypatch.setattr(driver.PreflightDriver, "_read_recorded", read)
    monkeypatch.setattr(driver, "RECORDING_MS", 1)
    leader = Leader(
        following=ServiceReply(200, b"[1]"), live=[ServiceReply(200, b"1")], record=record
    )
    leader.ticks = lambda: 0
    async with leader.leading():
        await until(lambda: not list_preflights(leader.book.queries))
    assert f"of {replayed} recorded requests" in str(read_findings(leader.book.queries, "web"))


@pytest.mark.parametrize(("crashes", "is_rejected"), [(3, False), (4, True)])
@looped
async def test_a_replica_that_restarts_after_each_try_is_not_tried_forever(
    crashes, is_rejected, monkeypatch
):
    answering = cycle([True, False])
    monkeypatch.setattr(driver, "is_due", lambda *_: next(answering))
    leader = Leader(live=[ServiceReply(502, b"")] * crashes + [GOOD])
    async with leader.leading():
        await until(lambda: not list_preflights(leader.book.queries))
    assert ("it couldn't be tried" in (leader.book.service().rejected or "")) == is_rejected


@pytest.mark.parametrize(("recent", "has_standby"), [(0, True), (2, False)])
@looped
async def test_only_a_version_without_recent_requests_gets_a_standby(recent, has_standby):
    leader = Leader([ONE], TWO)
    leader.recent = [Record(0, 1, b"", "", 0, 200, b"/p", b"%d" % n, None) for n in range(recent)]
    async with leader.leading():
        await until(lambda: not list_preflights(leader.book.queries))
    leader.book.settle()
    assert (leader.book.service().live, bool(leader.book.service().probation)) == (2, has_standby)


@looped
async def test_a_version_that_has_missed_one_request_gets_a_standby():
    leader = Leader([ONE], TWO)
    leader.recent = [Record(0, 1, b"", "", 0, 200, b"/p", b"%d" % n, None) for n in range(3)]
    ask = leader.ask

    async def refuse_one(call):
        is_missed = call.json == b"0" and call.credentials["Grampus-Revision"] == "2"
        return REFUSED if is_missed else await ask(call)

    leader.ask = refuse_one
    async with leader.leading():
        await until(lambda: not list_preflights(leader.book.queries))
    leader.book.settle()
    assert (leader.book.service().live, leader.book.service().probation) == (2, 1)


class OnProbation(Leader):
    """Version 2 was admitted with nothing to replay. It answers `factor` times as much as 1."""

    def __init__(self, factor, **settings):
        super().__init__(**settings)
        self.factor, self.sent = factor, 0
        self.book.do(self.book.verdict(ADMIT_UNTRIED))
        self.judge()
        self.get_requests(0)

    def get_requests(self, n):
        self.recent = [Record(0, 1, b"", "", 0, 200, b"/p", b"%d" % x, None) for x in range(n)]
        self.counts.add(0, Traffic("a", [VersionTraffic("web", 2, requests=n, good=n)]))

    def judge(self):
        return judge_probations(list_probations(self.book.queries), self.counts, self.book.at)

    async def ask(self, call):
        self.sent += 1
        if not (call.json and call.json.isdigit()):
            return REFUSED
        factor = 1 if call.credentials["Grampus-Revision"] == "1" else self.factor
        return GOOD._replace(body=b"[%f]" % (factor * (int(call.json) + 5))) if factor else BUSY


@pytest.mark.parametrize("requests", [10, 120])
@looped
async def test_a_version_that_is_far_from_its_standby_is_rolled_back(requests):
    leader = OnProbation(100)
    book = leader.book
    leader.get_requests(requests)
    assert leader.judge() == []  # Its replicas haven't all started yet.
    book.settle()
    assert leader.judge() == []
    async with leader.leading():
        await until(lambda: not list_probations(book.queries))
    book.settle()
    assert book.served() == {1}
    story = b"".join(
        data for (data,) in book.ledger.database.query("SELECT data FROM service_event")
    )
    assert retry_advice("web").encode() in story
    assert b"deliberate" not in story


@pytest.mark.parametrize(
    ("factor", "finding"),
    [(1.01, "of 100 recent requests"), (0, "warning: it couldn't be compared")],
)
@looped
async def test_a_probation_ends_after_the_last_comparison(factor, finding, monkeypatch):
    monkeypatch.setattr(driver, "RETRY_S", 0)
    leader = OnProbation(factor)
    leader.book.settle()
    async with leader.leading():
        leader.get_requests(99)
        await until(lambda: leader.counts.compared["web", 2] == 99)
        assert finding not in str(read_findings(leader.book.queries, "web"))
        leader.get_requests(100)
        assert leader.judge() == []
        await until(leader.judge)
        sent = leader.sent
        await leader.driver._judge_on_probation(*list_comparisons(leader.book.queries))
    assert ([each.has_passed for each in leader.judge()], leader.sent) == ([True], sent)
    assert finding in str(read_findings(leader.book.queries, "web"))


def test_a_probation_awaits_no_comparison_that_cannot_come():
    off, gone = OnProbation(100, compares=False), OnProbation(100)
    for leader in (off, gone):
        leader.book.settle()
    off.get_requests(100)
    gone.book.do(DrainWorker(gone.book.at, "w1", True, "ann"))
    assert [each.has_passed for each in (*off.judge(), *gone.judge())] == [True, True]
