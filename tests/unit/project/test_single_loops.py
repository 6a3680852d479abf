"""Background loops that a healthy cluster doesn't reach, or that run in other processes.

Each test runs the loop itself with a short interval, and replaces what it works on. The other loops
run in `tests/acceptance/cluster/test_background_loops.py`.
"""

import asyncio
from contextlib import asynccontextmanager, nullcontext
from unittest.mock import AsyncMock, Mock, call

import pytest

from grampus.cli.drill import probes
from grampus.cli.workbench.folder_sync import SyncedFolder
from grampus.errors import NoQuorum
from grampus.gateway import proxy, reporter
from grampus.gateway.connections import replica_watch
from grampus.scheduler.workers.keep_alives import KeepAliveBatches
from grampus.server.bootstrap import assembly
from grampus.server.maintenance import browser_certificate
from grampus.tasks.engines import attempt
from grampus.tasks.notebook.working_copy.keeper import IDLE_INTERVAL_S, Keeper
from grampus.tasks.tracking.relay import outbox
from grampus.workbench.outputs import saver
from grampus.workbench.packages import interpreter_packages
from grampus.worker.gpus import monitor
from grampus.worker.link.standby import StandbyConnections
from tests.support import waiting
from tests.support.looped import looped_within
from tests.support.waiting_async import until

SHORT = 0.001
looped = looped_within(2 * waiting.PATIENCE)


class Enough(BaseException):
    """Ends a loop that has no end of its own."""


@asynccontextmanager
async def running(loop):
    async with asyncio.TaskGroup() as tasks:
        task = tasks.create_task(loop)
        yield
        assert not task.done()
        task.cancel()


def test_a_probe_goes_on_after_a_failure(monkeypatch):
    monkeypatch.setattr(probes, "INTERVAL_S", SHORT)
    failures = [NoQuorum("no leader")]

    def request():
        if failures:
            raise failures.pop()

    probe = probes.Probe("keys", request)
    waiting.until(lambda: probe.has_succeeded_since(0))
    probe.stop()


def test_a_synced_folder_takes_its_name_again_after_losing_its_session():
    lost, new = Mock(lives=False), Mock(lives=True)
    folder = Mock(_take_name=Mock(side_effect=[NoQuorum("no leader"), new]))
    SyncedFolder._hold_name(folder, lost, Mock(wait=Mock(side_effect=[False, False, False, True])))
    assert (folder._keep_link.call_count, new.close.call_count) == (3, 1)


def test_an_outbox_keeps_sending_after_an_error(monkeypatch):
    monkeypatch.setattr(outbox, "INTERVAL_S", SHORT)
    flush = Mock(side_effect=[outbox.MlflowError(503, "UNAVAILABLE", "later"), None, Enough])
    with pytest.raises(Enough):
        outbox.Outbox.keep_sending(Mock(flush=flush))


@looped
async def test_a_gateway_closes_idle_connections_and_silent_tunnels():
    now = 1e9
    idle, used = (Mock(exchange=None, idle_since=since) for since in (0, now))
    silent, active = Mock(active=0), Mock(active=now)
    gateway = Mock(clients=[Mock()], _tunnels=[silent, active], _connections=[idle, used])
    gateway._loop.time.return_value = now
    gateway._opened = gateway._collected = 0
    async with running(proxy.Proxy.run(gateway)):
        await until(lambda: idle.transport.close.called and silent.abort.called)
    gateway.clients[0].check.assert_called_with(now)
    used.transport.close.assert_not_called()
    active.abort.assert_not_called()


@looped
async def test_a_gateway_collects_garbage_less_often_if_that_takes_long(monkeypatch):
    gateway = Mock(clients=[], _tunnels=[], _connections=[], _opened=0, _collected=0)
    gateway._loop.time.side_effect = [*range(16), Enough]
    clock, costs, seconds = Mock(), [0.0001, 0.019, 0.0001, 0.019], []
    clock.thread_time.return_value = 100

    async def close_connections(_):
        gateway._opened += proxy.COLLECT_AFTER_CLOSED

    def collect():
        seconds.append(gateway.second)
        clock.thread_time.return_value += costs.pop(0) if costs else 0

    monkeypatch.setattr(proxy, "asyncio", Mock(sleep=close_connections))
    monkeypatch.setattr(proxy, "time", clock)
    with pytest.raises(Enough):
        await proxy.Proxy.run(gateway, collect)
    assert seconds == [1, 2, 12, 13]


@looped
async def test_a_gateway_reports_its_counts_only_when_they_change(monkeypatch):
    monkeypatch.setattr(reporter, "COUNT_INTERVAL_S", SHORT)
    sent, router = [], Mock(meters={})
    router.endpoints.counts.side_effect = [[], ["first"], ["first"], ["second"], Enough]
    with pytest.raises(Enough):
        await reporter.Reporter(sent.append).run(router)
    assert sent == [reporter.Counted((each,), (), ()) for each in ("first", "second")]


@looped
async def test_a_gateway_watches_a_silent_replica_until_it_is_gone(monkeypatch):
    monkeypatch.setattr(replica_watch, "LOOK_INTERVAL_S", SHORT)
    replica = Mock(is_gone=False, is_next=False, is_silent=False, open=1, heard=0)
    replica.view.workflow = "web"
    async with asyncio.TaskGroup() as tasks:
        connect = AsyncMock(side_effect=OSError)
        replica_watch.ReplicaWatch(connect, tasks.create_task, lambda: 0, []).add(replica)
        await until(lambda: replica.is_silent)
        replica.is_gone = True
    connect.assert_awaited()


@looped
async def test_a_waiting_server_keeps_asking_whether_its_peers_are_another_cluster(monkeypatch):
    monkeypatch.setattr(assembly, "WATCH_INTERVAL_S", SHORT)
    monkeypatch.setattr(assembly.rules, "foreign_folder_refusal", Mock(side_effect=["", "foreign"]))
    with pytest.raises(assembly.WrongCluster, match="foreign"):
        await assembly.Assembly.watch(AsyncMock(), "cluster", is_ready=lambda: False)


@looped
async def test_the_certificate_for_browsers_is_checked_again_and_again(monkeypatch):
    monkeypatch.setattr(browser_certificate, "CHECK_INTERVAL_S", SHORT)
    certificate = Mock()
    async with running(browser_certificate.BrowserCertificate.run(certificate)):
        await until(lambda: certificate.reload_if_changed.call_count > 1)


@looped
async def test_a_kernel_records_changed_packages_once_it_is_idle(monkeypatch):
    monkeypatch.setattr(interpreter_packages, "CHECK_INTERVAL_S", SHORT)
    packages = Mock(is_installing=False, _is_busy=Mock(return_value=True), _changed_at=lambda: 7)
    async with running(interpreter_packages.InterpreterPackages.watch(packages)):
        await until(lambda: packages._is_busy.call_count > 1)
        packages._record.assert_not_called()
        packages._is_busy.return_value = False
        await until(lambda: call(7) in packages._record.call_args_list)


@looped
async def test_each_batch_of_keep_alives_gets_one_confirmation():
    confirm, worker = AsyncMock(side_effect=[True, False]), Mock()
    batches = KeepAliveBatches(confirm, lambda connection, ping, is_confirmed: is_confirmed)
    async with running(batches.run()):
        await until(lambda: batches.accept(worker, 1, Mock()) and batches.accept(worker, 2, Mock()))
        await until(lambda: worker.respond.call_count == 2)
        batches.accept(worker, 3, Mock())
        await until(lambda: worker.respond.call_count == 3)
    assert worker.respond.call_args_list == [call(1, True), call(2, True), call(3, False)]


@looped
async def test_unwatched_output_is_saved_again_and_again(monkeypatch):
    monkeypatch.setattr(saver, "INTERVAL_S", SHORT)
    with pytest.raises(Enough):
        await saver.OutputSaver.run(Mock(on_interval=AsyncMock(side_effect=[None, Enough])))


def test_a_working_copy_is_pulled_whenever_cells_arrive():
    cell = Mock()
    keeper = Mock(_arrived=[cell], _cells_wait=True, _try=Mock(return_value=True))
    keeper._stopping.is_set.side_effect = [False, False, False, True]
    keeper._has_cells.wait.side_effect = [False, True, True]
    Keeper._keep_asking(keeper)
    keeper._try.assert_called_once()
    cell.loop.call_soon_threadsafe.assert_called_once_with(cell.release)


def test_an_idle_working_copy_is_scanned_now_and_then():
    keeper = Mock(_is_busy=False, _is_pending=lambda: False)
    keeper._stopping.is_set.return_value = keeper._has_work.wait.return_value = False
    keeper._copy.sender.scan_cost = 0
    due = IDLE_INTERVAL_S * 1000
    keeper._copy.sides.clock.ticks.side_effect = [due - 1, due, due, due + 1, Enough]
    with pytest.raises(Enough):
        Keeper._keep_scanning(keeper)
    keeper._sync.assert_called_once_with(retries=True)


@looped
async def test_gpus_are_read_again_and_again(monkeypatch):
    monkeypatch.setattr(monitor, "INTERVAL_S", SHORT)
    gpus = Mock(is_on=True, _refresh=AsyncMock())
    async with running(monitor.GpuMonitor.run(gpus)):
        await until(lambda: gpus._refresh.await_count > 1)


@looped
async def test_a_standby_connection_is_opened_again_until_it_stays():
    server, working = ("server", 1), Mock(closed=False)
    connect = AsyncMock(side_effect=[NoQuorum("down"), Mock(closed=True), working])
    standby = StandbyConnections(Mock(standby_spread=lambda: SHORT), connect)
    standby.want([server])
    async with running(standby.run()):
        await until(lambda: connect.await_count == 3)
    assert standby.take(server) is working


@pytest.mark.raft
@looped
async def test_a_follower_keeps_reporting_workers_that_miss_the_leader(monkeypatch):
    from grampus.server.node_port import handover

    monkeypatch.setattr(handover, "REPORT_INTERVAL_S", SHORT)
    report = AsyncMock(side_effect=NoQuorum("no leader"))
    follower = Mock(_has_unreported=asyncio.Event(), _replica=Mock(term=2), _report=report)
    async with running(handover.Handover.run(follower)):
        for worker in ("first", "second"):
            follower._unreported = {worker: 2, "of an earlier term": 1}
            follower._has_unreported.set()
            await until(lambda: not follower._unreported)
    assert report.await_args_list == [call(["first"]), call(["second"])]


@pytest.mark.serving
@looped
async def test_a_replica_closes_silent_connections_unless_it_owes_them_an_answer(monkeypatch):
    from grampus.serving import main

    monkeypatch.setattr(main, "MAX_SILENCE_S", SHORT)
    silent, recent = Mock(answering=None, active=0), Mock(answering=None, active=60)
    waiting = Mock(active=0)
    replica = Mock(_connections=[silent, recent, waiting], _loop=Mock(time=lambda: 60))
    async with running(main.Replica.close_silent(replica)):
        await until(lambda: silent.transport.close.called)
    recent.transport.close.assert_not_called()
    waiting.transport.close.assert_not_called()


@pytest.mark.workbench
@looped
async def test_a_terminal_ends_once_it_has_been_idle_for_too_long(monkeypatch, capsys):
    from grampus.workbench.terminals import lifetime

    monkeypatch.setattr(lifetime, "CHECK_INTERVAL_S", SHORT)
    monkeypatch.setattr(lifetime, "NOTICES", Mock())
    terminal = Mock(used_at=asyncio.get_running_loop().time(), check=Mock(return_value=False))
    terminal.shell.has_ended.return_value = False
    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(lifetime._watch(terminal, 3_600))
        await until(lambda: terminal.check.call_count > 1)
        terminal.used_at -= 3_600
    assert "the terminal ends" in capsys.readouterr().out


@pytest.mark.workbench
@looped
async def test_a_terminal_goes_on_typing_after_an_interruption():
    from grampus.workbench.terminals.terminal import Terminal

    typing = AsyncMock(side_effect=[asyncio.CancelledError, None])
    terminal = Mock(_has_input=asyncio.Event(), _type=typing)
    async with running(Terminal.keep_typing(terminal)):
        for count in (1, 2):
            terminal._has_input.set()
            await until(lambda count=count: typing.await_count == count)


def test_a_kernels_helper_joins_the_next_cluster_until_it_is_killed(monkeypatch):
    supervisor = Mock(wait=Mock(side_effect=[0, 1, -9]))
    monkeypatch.setattr(attempt, "start_supervisor", lambda _: nullcontext(supervisor))
    monkeypatch.setattr(attempt, "wait_for_start", Mock())
    monkeypatch.setattr(attempt, "_exit_like", Mock(side_effect=SystemExit))
    monkeypatch.setattr(attempt, "_REJOIN_PAUSE_S", 0)
    task = Mock(secrets=(), connections=())
    host = Mock(secrets=lambda: Mock(values={}))
    host.spec = Mock(kernel=(), task=task)
    with pytest.raises(SystemExit):
        attempt._help_kernel(host, Mock(is_interactive=True))
    assert supervisor.wait.call_count == 3
