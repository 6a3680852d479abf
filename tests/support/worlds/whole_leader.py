"""A leader in memory, with its real ledger, scheduler, drivers and API. Tests play the workers.

Its event loop has no threads, and its time passes only when the test says so. So a history takes
milliseconds for each day, and a seed repeats it.
"""

from __future__ import annotations

import asyncio
from contextlib import contextmanager
from datetime import UTC, datetime
from unittest.mock import AsyncMock, Mock

import httpx
import msgspec

from grampus.api.app import create_app
from grampus.api.backend import Backend
from grampus.api.run_notifier import RunNotifier
from grampus.ledger.proposer import Proposer
from grampus.ledger.runs.commands import BeginLeadership, encode_command
from grampus.ledger.runs.graph_cache import GraphCache
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.reader_pool import RunReaders
from grampus.scheduler.core.scheduler import Scheduler
from grampus.scheduler.starts.backfill_driver import BackfillDriver
from grampus.scheduler.starts.follower_driver import FollowerDriver
from grampus.scheduler.starts.link_driver import LinkDriver
from grampus.scheduler.starts.schedule_driver import ScheduleDriver
from grampus.scheduler.work.sub_run_driver import SubRunDriver
from grampus.scheduler.work.wait_driver import WaitDriver
from grampus.sdk.loading.load import load
from tests.integration.api_node import BEARER, TOKEN, Entropy
from tests.support.simulators.node.flows import SimWorkDriver
from tests.support.waiting import until
from tests.support.worlds.table_site import TableSite

DRIVERS = (ScheduleDriver, BackfillDriver, FollowerDriver, LinkDriver, WaitDriver, SubRunDriver)


class Refused(Exception):
    """The API has answered with a problem that is the caller's."""


class _Loop(asyncio.SelectorEventLoop):
    def __init__(self, site):
        super().__init__()
        self._site = site
        self._clock_resolution = 1e-4  # Large floats are coarser than the usual nanosecond.

    def time(self):
        return self._site.now / 1000

    def run_in_executor(self, executor, function, *arguments):
        future = self.create_future()
        try:
            future.set_result(function(*arguments))
        except Exception as error:
            future.set_exception(error)
        return future

    def run_until_idle(self):
        for _ in range(100_000):
            self.call_soon(self.stop)
            self.run_forever()
            if not self._ready:
                return
        raise AssertionError("the leader does not come to rest")


class _Reads(RunReaders):
    def __init__(self, site):
        self._in_memory = RunQueries(site.db, GraphCache())
        self.work = Mock()

    def _queries(self):
        return self._in_memory

    async def query(self, query, *arguments, **named):
        await asyncio.sleep(0)
        return query(self._in_memory, *arguments, **named)


class _Clock:
    def __init__(self, site):
        self.now = self.ticks = lambda: site.now

    def is_trusted(self, max_doubt=0):
        return True

    def vouches(self):
        return True

    def doubt(self):
        return ""


class WholeLeader(TableSite):
    def __init__(self, now, folder, version=None):
        self._drivers, self._tasks = [], []
        super().__init__(version=version)
        self.now, self._folder, self._loop = now, folder, _Loop(self)
        self.reads, self.clock = _Reads(self), _Clock(self)
        self._proposer = Proposer(Mock(propose=self._commit, read_barrier=AsyncMock()))
        backend = Backend(
            propose=self._proposer.propose, reads=self.reads, clock=self.clock, entropy=Entropy(),
            status=Mock(not_ready_reason=str, applied_index=lambda: len(self.log)),
            barrier=AsyncMock(), blobs=AsyncMock(),
            connected_workers=AsyncMock(return_value={}), read_log=None, explain=None,
            clock_status=None, cluster=Mock(), keys=Mock(), keep_alive=None, vault=Mock(),
        )  # fmt: skip
        app = create_app(backend, RunNotifier(), token=TOKEN, listen="127.0.0.1", token_file="")
        self._client = httpx.AsyncClient(
            transport=httpx.ASGITransport(app), base_url="http://localhost/api/v1", headers=BEARER
        )
        self.elect()

    # -- the log

    def propose(self, *commands):
        return self._apply([encode_command(each) for each in commands])

    def _apply(self, data):
        self.log.append(data)
        answers, self.events = self.ledger.apply(len(self.log), 1, data)
        self.pending.extend(self.events)
        for driver in self._drivers:
            driver.on_commit(len(self.log), self.events)
        return answers

    async def _commit(self, data):
        await asyncio.sleep(0)
        answers = self._apply(list(data))
        self.turn()
        return answers

    # -- leadership and time

    def kill(self):
        """Nothing leads until `elect`, and the drivers forget all that isn't in the ledger."""
        tasks, self._drivers, self._tasks = self._tasks, [], []
        for task in tasks:
            task.cancel()
        self._loop.run_until_idle()

    def elect(self):
        self.kill()
        (epoch,) = self.propose(BeginLeadership(self.now, "n1", 1))
        self.pending, self.scheduler = [], Scheduler(epoch)
        self.change_leader()
        parts = self._proposer, self.reads, self.clock
        work = SimWorkDriver(*parts, self.queries(), self._proposer.propose)
        self._drivers = [work, *(driver(*parts) for driver in DRIVERS)]
        self._tasks = [self._loop.create_task(each.run(epoch)) for each in self._drivers]
        self.lead()

    def lead(self):
        """Lets the leader do all that it can do without time passing."""
        self._loop.run_until_idle()
        for task in self._tasks:
            if task.done():
                raise AssertionError("a driver has ended") from task.exception()

    def wait(self, seconds):
        self.now += round(seconds * 1000)
        self.turn()
        self.lead()

    # -- the API

    def ask(self, method, path, body=None, **query):
        request = self._client.request(method, path, json=body, params=query)
        task = self._loop.create_task(request)
        # Starlette renders errors on a thread of its own.
        until(lambda: self.lead() or task.done())
        answer = task.result()
        if answer.is_client_error:
            raise Refused(answer.json()["detail"])
        assert answer.is_success, answer.text
        return answer.json() if answer.content else None

    def describe_runs(self):
        """Yields a line for each run and backfill, to explain a failure."""
        for run in reversed(self.queries().runs(10_000)):
            tick = datetime.fromtimestamp(run.tick / 1000, UTC)
            tasks = self.queries().tasks(run.id)
            errors = (attempt.error for task in tasks for attempt in task.attempts)
            why = [*filter(None, (run.reason, *errors, *(task.reason for task in tasks)))]
            yield f"{run.id} {run.workflow} {tick:%m-%d %H} {run.state} {why}"
        yield from self.db.query("SELECT id, schedule, selected, state FROM backfill ORDER BY seq")

    def apply(self, text):
        """Publishes a workflow's YAML."""
        file = self._folder / "workflow.yaml"
        file.write_text(text)
        (loaded,) = load(file)
        return self.ask("POST", "/workflows", {"definition": msgspec.to_builtins(loaded.workflow)})


@contextmanager
def whole_leader(now, folder, version=None):
    leader = WholeLeader(now, folder, version)
    try:
        yield leader
    finally:
        leader.kill()
        leader._loop.close()
