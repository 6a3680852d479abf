"""A worker with a real warden and real tasks, and a server scripted by the test."""

from __future__ import annotations

import asyncio
import errno
import fcntl
import os
import shutil
import sys
import zipfile
from collections.abc import Iterable
from pathlib import Path

import pytest

from grampus.domain.run import FINAL_ATTEMPT, INLINE_LIMIT, AttemptState, Value
from grampus.domain.workflow import Python, Shell, Sleep
from grampus.protocol import Forget, GetBlob, Kill, LogChunk, Message, PutBlob, Sync
from grampus.rpc.tls import NodeTls
from grampus.storage.blob_store import LocalBlobStore
from grampus.storage.sqlite import StorageFailed
from grampus.tasks.values.encoding import decode
from grampus.worker import shutdown, warden_deaths, warden_supervisor
from grampus.worker.core.attempt import Stage
from grampus.worker.process.process_tree import find_marked
from grampus.worker.warden_client import WardenClient
from tests.integration.tls_nodes import DAY, Nodes, now
from tests.integration.worker_ground import RUN, Peer, Scene, play, scene
from tests.support.waiting import PATIENCE


def test_a_shell_task_is_reported_with_its_output_and_logs(tmp_path: Path) -> None:
    async def story(scene: Scene) -> None:
        server = scene.server
        server.assign(1, Shell("echo hello; echo oops >&2; echo rows=12 > $GRAMPUS_OUTPUT"))
        report = await server.final(1)
        assert (report.state, report.exit, report.error) == (AttemptState.SUCCEEDED, 0, "")
        assert (report.stdout, report.stderr) == (6, 5)
        assert report.output == Value("json", b'{"rows":"12"}', None, 13)
        assert await server.log(1) == LogChunk(0, b"hello\n", True, size=6)
        assert await server.log(1, "stderr", 2) == LogChunk(2, b"ps\n", True, size=5)
        kept = scene.folder / "worker/attempts" / RUN
        assert kept.exists()
        server.send(Forget([RUN]))
        async with asyncio.timeout(PATIENCE):
            while kept.exists():  # noqa: ASYNC110
                await asyncio.sleep(0.01)

    play(tmp_path, story)


@pytest.mark.parametrize("kind", ["subreaper", "auto"])
def test_a_weak_containment_is_logged_at_the_start(
    kind: str, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    async def story(scene: Scene) -> None:
        (register,) = scene.server.registrations
        said = [r for r in caplog.messages if r.startswith("attempts are contained by a subreaper")]
        assert len(said) == (register.containment == "subreaper")
        assert kind in ("auto", register.containment)

    play(tmp_path, story, containment=kind)


def test_a_worker_without_a_warden_reports_trouble_until_the_next_one_starts(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(warden_supervisor, "MISSING_ALERT_DELAY_S", 0.2)

    async def story(scene: Scene) -> None:
        server = scene.server
        with (scene.folder / "worker" / "warden.lock").open() as lock:
            # Simulates a process that cannot be killed and therefore keeps the lock.
            scene.kill_warden()
            await asyncio.to_thread(fcntl.flock, lock, fcntl.LOCK_EX)
            load = await server.until(lambda: next((x for x in server.loads if x.trouble), None))
            assert load.trouble.startswith("its warden is gone")
        await server.until(lambda: server.loads[-1].trouble == "")
        server.assign(1, Shell("true"))
        assert (await server.final(1)).state == AttemptState.SUCCEEDED

    play(tmp_path, story)


def test_a_worker_whose_wardens_keep_dying_opens_its_next_session_after_a_pause(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(warden_deaths, "MAX_DEATHS", 1)

    async def story(scene: Scene) -> None:
        server = scene.server
        server.assign(1, Shell("sleep 99"))
        await server.until(lambda: server.reports)
        scene.kill_warden()
        await server.final(1)
        assert any("its warden" in load.trouble for load in server.loads)
        seen = len(server.loads)
        await server.until(lambda: any("keeps dying" in x.trouble for x in server.loads[seen:]))
        assert server.session == 1
        monkeypatch.setattr(warden_deaths, "PAUSE_CHECKS", 0)
        await server.until(lambda: server.session == 2 and not scene.worker.trouble())

    play(tmp_path, story)


def test_a_failure_is_reported_with_the_last_line_of_stderr(tmp_path: Path) -> None:
    async def story(scene: Scene) -> None:
        server = scene.server
        server.assign(1, Shell("echo one >&2; echo no such file >&2; exit 3"))
        server.assign(2, Shell("kill -9 $$"))
        server.assign(3, Shell("true"), cwd="/nowhere")
        server.assign(4, Shell("echo what > $GRAMPUS_OUTPUT"))
        server.assign(5, Shell("echo {{ params.x }}"))
        server.assign(6, Sleep(60_000), timeout=100)
        reports = [await server.final(n) for n in range(1, 7)]
        assert [r.state for r in reports] == [AttemptState.FAILED] * 5 + [AttemptState.TIMED_OUT]
        assert [r.exit for r in reports[:2]] == [3, -9]
        assert reports[0].error == "exit code 3: no such file"
        assert reports[1].error == "ended by SIGKILL"
        assert "/nowhere" in reports[2].error
        assert "line 1: 'what'" in reports[3].error
        assert "`params` has no `x`" in reports[4].error

    play(tmp_path, story)


def test_an_attempt_fails_if_the_worker_cannot_keep_its_result(tmp_path: Path) -> None:
    async def story(scene: Scene) -> None:
        # As on a full disk, no folder can be made for the files of the run.
        (scene.folder / "worker" / "attempts" / RUN).write_text("")
        scene.server.assign(1, Shell("printf 'k=%09999d' 7 > $GRAMPUS_OUTPUT"))
        report = await scene.server.final(1)
        assert (report.state, report.output) == (AttemptState.FAILED, None)
        assert "could not keep its output files" in report.error
        scene.server.assign(2, Shell("echo oops >&2; exit 3"))
        report = await scene.server.final(2)
        assert (report.state, report.error) == (AttemptState.FAILED, "exit code 3")

    play(tmp_path, story)


def test_a_python_task_gets_its_bundle_and_large_results_become_blobs(tmp_path: Path) -> None:
    async def story(scene: Scene) -> None:
        server = scene.server
        archive = scene.folder / "b.zip"
        with zipfile.ZipFile(archive, "w") as file:
            file.writestr("m.py", "def f(n, x=None):\n    return {'a': 'x' * n, 'x': x}\n")
            file.writestr("data/rows.txt", "12")
        bundle = server.blobs.put(archive.read_bytes())
        call = {"n": "{{ params.n }}"}
        for n in (1, 2):
            server.assign(n, Python("m:f", call), params={"n": INLINE_LIMIT}, bundle=bundle)
        first, second = await server.final(1), await server.final(2)
        assert first.state == AttemptState.SUCCEEDED, first.error
        assert first.output is not None
        assert first.output == second.output
        assert first.output.blob is not None
        assert first.output.data is None
        assert server.blobs.size(first.output.blob) == first.output.size
        assert len([m for m in server.asked if isinstance(m, GetBlob) and m.offset == 0]) == 1
        server.assign(
            3,
            Python("m:f", {"n": 1, "x": "{{ tasks.t1.output.a }}"}),
            bundle=bundle,
            inputs={"t1": first.output},
            after=("t1",),
        )
        third = await server.final(3)
        assert third.output is not None
        value = decode("json", b"".join(server.blobs.pieces(third.output.blob or "")))
        assert value == {"a": "x", "x": "x" * INLINE_LIMIT}
        server.assign(4, Shell("cat data/rows.txt; pwd"), bundle=bundle)
        await server.final(4)
        assert (await server.log(4)).data.startswith(b"12/")

    play(tmp_path, story)


def test_output_that_cannot_be_decoded_stops_no_other_attempt(tmp_path: Path) -> None:
    async def story(scene: Scene) -> None:
        text = r"""\0grampus error\n{"error":"\377"}"""
        scene.server.assign(1, Shell(f"printf '{text}' > $GRAMPUS_OUTPUT"))
        scene.server.assign(2, Shell("true"))
        assert (await scene.server.final(1)).state == AttemptState.FAILED
        assert (await scene.server.final(2)).state == AttemptState.SUCCEEDED

    play(tmp_path, story)


def test_a_result_waits_for_room_on_the_disk(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    refused: list[str] = []
    put = LocalBlobStore.put_pieces

    def put_later(store: LocalBlobStore, hash: str, pieces: Iterable[bytes]) -> None:
        if "worker-blobs" in str(store.path(hash)) and len(refused) < 2:
            refused.append(hash)
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        put(store, hash, pieces)

    monkeypatch.setattr(LocalBlobStore, "put_pieces", put_later)

    async def story(scene: Scene) -> None:
        scene.server.assign(1, Shell("printf 'k=%0100000d' 7 > $GRAMPUS_OUTPUT"))
        report = await scene.server.final(1)
        assert (report.state, report.error) == (AttemptState.SUCCEEDED, "")
        assert report.output is not None
        assert report.output.blob == refused[0] == refused[1]

    play(tmp_path, story)


def test_a_result_whose_blob_was_deleted_before_its_upload_is_stored_again(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    deleted: list[str] = []
    put = LocalBlobStore.put_pieces

    def put_and_delete(store: LocalBlobStore, hash: str, pieces: Iterable[bytes]) -> None:
        put(store, hash, pieces)
        if "worker-blobs" in str(store.path(hash)) and not deleted:
            deleted.append(hash)
            store.path(hash).unlink()

    monkeypatch.setattr(LocalBlobStore, "put_pieces", put_and_delete)

    async def story(scene: Scene) -> None:
        scene.server.assign(1, Shell("printf 'k=%0100000d' 7 > $GRAMPUS_OUTPUT"))
        report = await scene.server.final(1)
        assert report.state == AttemptState.SUCCEEDED
        assert report.output is not None
        assert report.output.blob == deleted[0]
        assert scene.server.blobs.size(deleted[0]) == 100_000 + len('{"k":""}')

    play(tmp_path, story)


def test_a_running_worker_survives_the_removal_of_its_folders(tmp_path: Path) -> None:
    """Somebody needs room on the disk."""

    async def story(scene: Scene) -> None:
        with zipfile.ZipFile(tmp_path / "b.zip", "w") as file:
            file.writestr("m.py", "def f():\n    return 7\n")
        bundle = scene.server.blobs.put((tmp_path / "b.zip").read_bytes())
        for n in (1, 3):
            scene.server.assign(n, Python("m:f"), bundle=bundle)
            scene.server.assign(n + 1, Shell("pwd"))
            assert (await scene.server.final(n)).state == AttemptState.SUCCEEDED
            assert (await scene.server.final(n + 1)).state == AttemptState.SUCCEEDED
            for name in ("attempts", "bundles", "copies"):
                shutil.rmtree(scene.folder / "worker" / name)

    play(tmp_path, story)


def test_without_its_bundle_an_attempt_fails(tmp_path: Path) -> None:
    async def story(scene: Scene) -> None:
        scene.server.assign(1, Shell("true"), bundle="0" * 64)
        report = await scene.server.final(1)
        assert report.state == AttemptState.FAILED
        assert "are lost: no server has them any more" in report.error
        hash = scene.server.blobs.put(b"no zip at all")
        scene.server.assign(2, Shell("true"), bundle=hash)
        report = await scene.server.final(2)
        assert report.state == AttemptState.FAILED
        assert "cannot be unpacked" in report.error

    play(tmp_path, story)


def test_over_tls_a_worker_authenticates_by_its_certificate_and_renews_it(tmp_path: Path) -> None:
    nodes = Nodes(tmp_path / "nodes")
    nodes.server()
    # The certificate is due for renewal, because two thirds of its validity are over.
    old = nodes.issue("w1", "worker", at=now() - 300 * DAY)
    before = old.ends()

    async def story() -> None:
        async with scene(tmp_path, nodes=nodes, tls=NodeTls(old)) as here:
            here.server.assign(1, Shell("echo hello"))
            assert (await here.server.final(1)).state is AttemptState.SUCCEEDED
            await here.server.until(lambda: old.ends() > before)
            assert old.ends() > now() + 360 * DAY
            # The worker connects again with the new certificate.
            assert here.server.control is not None
            here.server.control.close("a test")
            await here.server.until(lambda: len(here.server.registrations) == 2)

    asyncio.run(story())


def test_a_kill_ends_a_running_attempt_whose_log_can_be_read(tmp_path: Path) -> None:
    async def story(scene: Scene) -> None:
        server = scene.server
        server.assign(1, Shell("echo started; exec sleep 600"))
        await server.until(lambda: any(r.state == AttemptState.RUNNING for r in server.reports))
        async with asyncio.timeout(PATIENCE):
            while not (chunk := await server.log(1)).data:  # noqa: ASYNC110
                await asyncio.sleep(0.01)
        assert chunk == LogChunk(0, b"started\n", False, size=8)
        server.send(Kill(server.session, 1, "the run was cancelled"))
        report = await server.final(1)
        assert report.state == AttemptState.CANCELLED
        assert report.error == "the run was cancelled"
        assert (await server.log(1)).end

    play(tmp_path, story)


def test_a_lost_connection_loses_no_report(tmp_path: Path) -> None:
    async def story(scene: Scene) -> None:
        server = scene.server
        server.acks = False
        server.assign(1, Shell("true"))
        took, ago = (await server.final(1)).took, server.ago[1]
        server.assign(2, Shell("sleep 0.3"))
        await server.until(lambda: any(r.n == 2 for r in server.reports))
        server.reports.clear()
        assert server.control is not None
        server.control.close("a test")
        server.acks = True
        await server.until(lambda: len(server.registrations) == 2)
        assert server.session == 1
        again = await server.final(1)
        assert (again.state, again.took) == (AttemptState.SUCCEEDED, took)
        assert server.ago[1] >= ago + 50, "the age counts from the end of the attempt"
        second = await server.final(2)
        assert second.state == AttemptState.SUCCEEDED
        assert second.took is not None
        assert second.took >= 200  # The shim reads the clock after the start.
        server.send(Sync(1, 5, 4, [3], []))
        synced = await server.until(lambda: server.synced and server.synced[-1])
        assert (synced.running, synced.missing) == ([], [3])

    play(tmp_path, story)


def test_a_dead_warden_is_replaced_and_its_attempts_are_lost(tmp_path: Path) -> None:
    async def story(scene: Scene) -> None:
        server = scene.server
        marker = scene.folder / "alive"
        server.assign(1, Shell(f"while :; do date > {marker}; sleep 0.05; done"))
        await server.until(lambda: any(r.state == AttemptState.RUNNING for r in server.reports))
        scene.kill_warden()
        report = await server.final(1)
        assert report.state == AttemptState.LOST
        assert report.error == "the warden died"
        marker.unlink(missing_ok=True)
        await server.until(lambda: server.session == 2)
        async with asyncio.timeout(PATIENCE):
            await scene.worker.registered.wait()
        server.assign(1, Shell("echo again"))
        await server.until(
            lambda: any(
                r.session == 2 and r.state == AttemptState.SUCCEEDED for r in server.reports
            )
        )
        assert not marker.exists()

    play(tmp_path, story)


def test_a_new_session_for_the_same_warden_replaces_the_warden(tmp_path: Path) -> None:
    """The numbers begin at 1 again, and a warden starts no number twice."""

    async def story(scene: Scene) -> None:
        server = scene.server
        server.assign(1, Sleep(600_000))
        await server.until(lambda: any(r.state == AttemptState.RUNNING for r in server.reports))
        [first] = server.registrations
        server.registrations.clear()
        assert server.control is not None
        server.control.close("the session was ended")
        await server.until(lambda: server.session == 3)
        async with asyncio.timeout(PATIENCE):
            await scene.worker.registered.wait()
        assert server.registrations[-1].instance != first.instance
        assert find_marked(first.instance) == []
        server.assign(1, Shell("true"))
        report = await server.until(
            lambda: next(
                (r for r in server.reports if r.session == 3 and r.state != AttemptState.RUNNING),
                None,
            )
        )
        assert (report.n, report.state) == (1, AttemptState.SUCCEEDED)

    play(tmp_path, story)


def test_a_worker_that_cannot_write_its_journal_stops_and_its_attempts_go_on(
    tmp_path: Path,
) -> None:
    async def story(scene: Scene) -> None:
        server, journal = scene.server, scene.worker._journal
        server.assign(1, Shell("echo up; exec sleep 600"))
        await server.until(lambda: any(r.state == AttemptState.RUNNING for r in server.reports))
        full, journal._fd = journal._fd, os.open("/dev/full", os.O_RDWR)
        os.close(full)
        server.assign(2, Shell(f"touch {tmp_path}/ran"))
        await asyncio.Event().wait()

    with pytest.raises(ExceptionGroup) as caught:
        play(tmp_path, story)
    assert caught.group_contains(StorageFailed, match="journal.db: No space left")
    assert not (tmp_path / "ran").exists()

    async def afterwards() -> None:
        warden = await WardenClient.attach(tmp_path / "worker", lambda _: None, lambda: None)
        assert warden is not None
        assert [running.n for running in warden.running if not running.ended] == [1]
        await warden.stop(0)

    asyncio.run(afterwards())


def test_a_stop_ends_running_attempts_and_reports_them(tmp_path: Path) -> None:
    async def story(scene: Scene) -> None:
        scene.server.assign(1, Sleep(600_000))
        scene.server.assign(2, Shell("true"))
        await scene.server.final(2)
        await scene.worker.stop(1_000)
        report = await scene.server.final(1)
        assert (report.state, report.error) == (AttemptState.CANCELLED, "the worker was stopped")

    play(tmp_path, story)


def test_a_stop_waits_until_a_large_result_is_uploaded(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(shutdown, "LAST_REPORTS_TIMEOUT_S", 0.1)

    async def story(scene: Scene) -> None:
        server, answer = scene.server, scene.server.on_request
        is_uploading = asyncio.Event()

        async def answer_slowly(connection: Peer, message: Message) -> Message:
            if isinstance(message, PutBlob):
                is_uploading.set()
                await asyncio.sleep(1)
            return await answer(connection, message)

        monkeypatch.setattr(server, "on_request", answer_slowly)
        server.assign(1, Shell("printf 'k=%0100000d' 7 > $GRAMPUS_OUTPUT"))
        async with asyncio.timeout(30):
            await is_uploading.wait()
        await scene.worker.stop(10_000)
        final = [each.state for each in server.reports if each.state in FINAL_ATTEMPT]
        assert final == [AttemptState.SUCCEEDED]

    play(tmp_path, story)


@pytest.mark.parametrize("digits", [1, 100_000], ids=["inline", "blob"])
def test_a_stop_waits_for_a_server_that_is_away(tmp_path: Path, digits: int) -> None:
    async def story(scene: Scene) -> None:
        server, flag = scene.server, tmp_path / "go"
        command = f"until [ -e {flag} ]; do sleep 0.05; done; printf 'k=%0{digits}d' 7"
        server.assign(1, Shell(f"{command} > $GRAMPUS_OUTPUT"))
        await server.until(lambda: server.reports)
        server.is_away = True
        for connection in (server.control, server.bulk):
            assert connection is not None
            connection.close("the server stops")
        flag.touch()
        async with asyncio.timeout(30):
            while scene.worker.registered.is_set() or not has_exited(scene, 1):  # noqa: ASYNC110
                await asyncio.sleep(0.02)
        asyncio.get_running_loop().call_later(1, setattr, server, "is_away", False)
        server.loads.clear()
        await scene.worker.stop(60_000)
        assert server.loads[0].trouble == "it is being stopped"
        assert {each.state for each in server.reports[1:]} == {AttemptState.SUCCEEDED}

    play(tmp_path, story)


def test_a_stop_does_not_wait_for_reports_after_a_failure(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail(entries: object) -> None:
        raise StorageFailed("the disk is full")

    async def story(scene: Scene) -> None:
        scene.server.assign(1, Shell("sleep 600"))
        await scene.server.until(lambda: scene.server.reports)
        monkeypatch.setattr(scene.worker._journal, "write", fail)
        # The failure cancels this task, but not the stop.
        stopping.append(asyncio.ensure_future(scene.worker.stop(3_600_000)))
        await asyncio.Event().wait()

    async def main() -> None:
        with pytest.raises(ExceptionGroup):
            async with scene(tmp_path) as made:
                await story(made)
        await asyncio.wait_for(stopping[0], 30)

    stopping: list[asyncio.Future[None]] = []
    asyncio.run(main())


def has_exited(scene: Scene, n: int) -> bool:
    live = scene.worker._core.attempts.live
    return n not in live or live[n].stage == Stage.READING


def test_a_stop_says_which_ends_no_server_has_confirmed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(shutdown, "LAST_REPORTS_TIMEOUT_S", 0.1)

    async def story(scene: Scene) -> None:
        server = scene.server
        server.acks = False
        server.assign(1, Shell("true"))
        await server.final(1)
        server.is_away = True
        assert server.control is not None
        server.control.close("the server stops")

    play(tmp_path, story)
    assert "no server has confirmed the end of 1 attempts" in caplog.text


@pytest.mark.parametrize("slots", [4])
def test_many_attempts_run_and_each_is_reported_once(tmp_path, monkeypatch, slots) -> None:
    # On a slow machine, the worker would rightly return those that wait for over a second.
    monkeypatch.setattr("grampus.worker.core.waiting_attempts.MAX_WAIT_MS", 60_000)

    async def story(scene: Scene) -> None:
        server = scene.server
        for n in range(1, 101):
            server.assign(n, Shell(f"echo {n}"))
        for n in range(1, 101):
            assert (await server.final(n)).state == AttemptState.SUCCEEDED
        finals = [r.n for r in server.reports if r.state in FINAL_ATTEMPT]
        assert sorted(finals) == list(range(1, 101))

    play(tmp_path, story, slots)


def test_an_unknown_interpreter_is_named_in_the_error(tmp_path: Path) -> None:
    async def story(scene: Scene) -> None:
        scene.server.assign(1, Python("m:f"), python="python-from-the-moon")
        report = await scene.server.final(1)
        assert report.state == AttemptState.FAILED
        assert "no interpreter 'python-from-the-moon'" in report.error

    assert sys.version_info >= (3, 11)
    play(tmp_path, story)
