"""Logs of a cluster whose workers and leaders die while their output is written and followed."""

from __future__ import annotations

import json
import os
import shutil
import signal
import sqlite3
import subprocess
import threading
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from datetime import UTC, datetime
from pathlib import Path

import httpx
import psutil
import pytest

from grampus.domain.run import AttemptState, RunState
from grampus.errors import GrampusError
from grampus.sdk.answers import LogPiece
from grampus.sdk.client import Client
from tests.support.processes.cluster import Site
from tests.support.processes.node import until

pytestmark = [pytest.mark.raft, pytest.mark.timeout(300)]

#: The first attempt counts until it is ended; a later one ends at once.
FLOW = """
workflow: flow
tasks:
  count:
    lease: 10s
    shell: |
      [ $GRAMPUS_ATTEMPT = 1 ] || { echo again; exit 0; }
      i=0; while [ $i -lt 100000 ]; do i=$((i+1)); echo "line $i"; sleep 0.02; done
"""
SHORT = """
workflow: short
tasks:
  both:
    files: [note.txt]
    shell: |
      echo '{"loss": 1}' >> $GRAMPUS_METRICS; echo kept > note.txt
      echo good; echo bad >&2; exit 3
"""
#: It writes as fast as it can.
FLOOD = """
workflow: flood
tasks:
  flood: {lease: 10s, shell: "yes 'a long line of a task that writes without a pause'"}
"""
#: A few of these have more output than all copies may have on a small disk.
LONG = """
workflow: long
params: {word: {type: str}}
tasks:
  write: {shell: "echo begin {{ params.word }}; yes 'a line' | head -c 900000; echo end"}
"""


class LogSite(Site):
    """Finds its processes as descendants of those that it has started."""

    def __init__(self, folder: Path) -> None:
        super().__init__(folder)
        self._seen: dict[int, psutil.Process] = {}

    def processes(self) -> dict[int, str]:
        for node in (*self.servers.values(), *self.workers.values()):
            with suppress(psutil.NoSuchProcess):
                started = psutil.Process(node.process.pid)
                for each in (started, *started.children(recursive=True)):
                    self._seen.setdefault(each.pid, each)
        found = {}
        for pid, process in self._seen.items():
            with suppress(psutil.NoSuchProcess):
                if process.is_running() and process.status() != psutil.STATUS_ZOMBIE:
                    found[pid] = " ".join(process.cmdline())
        return found

    def lose_machine(self, name: str) -> None:
        """Kills a worker with its warden and removes its folder."""
        self.processes()
        worker = self._seen[self.workers[name].process.pid]
        family = [worker, *worker.children(recursive=True)]
        for process in family:
            with suppress(psutil.NoSuchProcess, ProcessLookupError):
                os.kill(process.pid, signal.SIGKILL)
        self.workers[name].process.wait()
        until(lambda: not any(p.is_running() and p.status() != "zombie" for p in family), 20)
        shutil.rmtree(self.folder_of(name))


@contextmanager
def a_site(folder: Path) -> Iterator[tuple[LogSite, Client]]:
    site = LogSite(folder)
    try:
        site.grow()
        with site.client() as client:
            yield site, client
    finally:
        site.processes()
        site.end()


@pytest.fixture
def small_disk(tmp_path: Path) -> Iterator[Path]:
    disk = tmp_path / "disk"
    disk.mkdir()
    mount = ["mount", "-t", "tmpfs", "-o", "size=100m", "tmpfs", str(disk)]
    if os.geteuid() or subprocess.run(mount, capture_output=True).returncode:
        pytest.skip("only root can mount a small file system")
    try:
        yield disk
    finally:
        assert subprocess.run(["umount", "--lazy", str(disk)]).returncode == 0


class Follower:
    """Follows the log of a task on a thread."""

    def __init__(self, client: Client, run: str, task: str) -> None:
        self.pieces: list[LogPiece] = []
        self.error: Exception | None = None
        self._thread = threading.Thread(target=self._follow, args=(client, run, task), daemon=True)
        self._thread.start()

    def _follow(self, client: Client, run: str, task: str) -> None:
        try:
            for piece in client.logs(run, task, follow=True):
                self.pieces.append(piece)
        except GrampusError as error:
            self.error = error

    def text(self, attempt: int = 1) -> str:
        return "".join(piece.text for piece in list(self.pieces) if piece.attempt == attempt)

    def wait(self) -> None:
        self._thread.join(90)
        assert not self._thread.is_alive()
        assert self.error is None


def counted(text: str) -> int:
    """Returns how many lines there are, which must be all from the first one on."""
    lines = text.split("\n")[:-1]
    assert lines == [f"line {i}" for i in range(1, len(lines) + 1)]
    return len(lines)


def read(client: Client, run: str, task: str, stream: str, attempt: int = 1) -> str:
    return "".join(piece.text for piece in client.logs(run, task, attempt=attempt, stream=stream))


def search(client: Client, text: str, workflow: str = "flow") -> tuple[list[str], set[str]]:
    """Returns the first matching line, and the tasks whose logs weren't fully searched."""
    pages = list(client.search_logs(text, workflow))
    lines = [match.text for page in pages for match in page.items]
    return lines[:1], {log.task for page in pages for log in page.unsearched}


def copied(site: LogSite, server: str, run: str) -> int:
    """How far the copy of what the run has written to stdout goes on this server."""
    sizes = [0]
    for path in site.folder_of(server).glob("logs/*.db"):
        with suppress(sqlite3.OperationalError):
            with closing(sqlite3.connect(f"file:{path}?mode=ro", uri=True)) as db:
                sql = "SELECT size FROM stream WHERE run = ? AND name = 'stdout'"
                sizes += [size for (size,) in db.execute(sql, [run])]
    return max(sizes)


def until_copied(site: LogSite, run: str, text: str) -> None:
    """Waits until two servers have all of this, which the run has written to stdout."""
    until(lambda: sum(copied(site, server, run) >= len(text) for server in site.servers) >= 2)


def metrics(site: LogSite, server: str) -> dict[str, float]:
    token = (site.folder_of("a") / "token").read_text().strip()
    answer = httpx.get(
        f"http://{site.address(server)}/metrics", headers={"Authorization": f"Bearer {token}"}
    )
    lines = [line for line in answer.raise_for_status().text.splitlines() if line[:1] != "#"]
    return {name: float(value) for name, _, value in (line.rpartition(" ") for line in lines)}


def test_logs_stay_when_the_machine_of_the_worker_is_gone(tmp_path: Path) -> None:
    with a_site(tmp_path) as (site, client):
        site.worker("w1")
        for name, text in (("flow", FLOW), ("short", SHORT)):
            client.apply(site.write(f"{name}.yaml", text))
        short = client.submit("short").id
        assert client.wait(short, timeout=60).state is RunState.FAILED
        run = client.submit("flow").id
        follower = Follower(client, run, "count")
        # Each server counts the runs that end, and knows how much it keeps.
        finished = 'grampus_runs_finished_total{workflow="short",state="FAILED"}'
        until(lambda: all(metrics(site, server)[finished] == 1 for server in "abc"))
        followers = site.others(site.leader())
        until(lambda: any(metrics(site, server)["grampus_log_bytes"] > 0 for server in followers))
        until(lambda: "line 200\n" in follower.text())
        before = follower.text()
        until_copied(site, run, before)
        with site.client(servers=followers[0]) as single:
            assert search(single, "line 200") == (["line 200"], set())
        site.lose_machine("w1")
        seen = counted(follower.text())
        for server in "abc":
            with site.client(servers=server) as single:
                assert read(single, short, "both", "stdout") == "good\n"
                assert read(single, short, "both", "stderr") == "bad\n"
                assert read(single, short, "both", "metrics") == '{"loss": 1}\n'
                assert single.read_file(short, "both", "note.txt") == b"kept\n"
                assert search(single, "bad", "short") == (["bad"], set())
                assert search(single, "line 200") == (["line 200"], {"count"})
                assert counted(read(single, run, "count", "stdout")) >= counted(before)
        site.worker("w2")
        assert client.wait(run, timeout=90).state is RunState.SUCCEEDED
        follower.wait()
        assert counted(follower.text()) >= seen
        assert follower.text(attempt=2) == "again\n"
        # A worker that stops in order leaves nothing behind.
        assert client.wait(client.submit("short"), timeout=60).state is RunState.FAILED
        site.workers["w2"].stop()
        shutil.rmtree(site.folder_of("w2"))
        (last,) = [each.id for each in client.runs("short", limit=1)]
        assert read(client, last, "both", "stderr") == "bad\n"
        (task,) = client.tasks(run)
        assert next(attempt.state for attempt in task.attempts) is AttemptState.LOST


def test_lines_keep_their_times_when_the_leader_dies(tmp_path: Path) -> None:
    go = tmp_path / "go"
    command = f"echo before; until [ -e {go} ]; do sleep 0.1; done; echo after"
    with a_site(tmp_path) as (site, client):
        site.worker("w1")
        client.apply(site.write("two.yaml", f"workflow: two\ntasks:\n  say:\n    shell: {command}"))
        run = client.submit("two").id
        until_copied(site, run, "before\n")
        until(lambda: any(path.stat().st_size for path in site.folder_of("w1").rglob("*.times")))
        leader, killed_at = site.leader(), datetime.now(UTC)
        site.processes()
        site.kill(leader)
        site.leader(among=site.others(leader))
        go.touch()
        # One of the two other servers had no copy, and gets the first line only now.
        until_copied(site, run, "before\nafter\n")
        site.lose_machine("w1")
        for server in site.others(leader):
            with site.client(servers=server) as single:
                pieces = single.logs(run, "say", attempt=1, stream="stdout", timestamps=True)
                is_early = {piece.text: piece.at <= killed_at for piece in pieces if piece.text}
            assert is_early == {"before\n": True, "after\n": False}


@pytest.mark.covered_by(
    "unit/server/test_server_task_logs_receiver.py"
    "::test_servers_that_may_have_more_output_are_named",
)
def test_a_log_whose_copies_cannot_be_asked_does_not_look_empty(tmp_path: Path) -> None:
    with a_site(tmp_path) as (site, client):
        site.worker("w1")
        client.apply(site.write("short.yaml", SHORT))
        run = client.submit("short").id
        assert client.wait(run, timeout=60).state is RunState.FAILED
        until(lambda: sum(has_copy(site.folder_of(server), run) for server in "abc") == 2)
        site.lose_machine("w1")
        (without,) = [name for name in "abc" if not has_copy(site.folder_of(name), run)]
        holders = site.others(without)
        site.processes()
        for name in holders:
            site.kill(name)
        with site.client(servers=without, stale=True) as single:
            pieces = list(single.logs(run, "both", stream="stdout"))
            assert [(piece.text, piece.silent_servers) for piece in pieces] == [("", [*holders])]
        for name in holders:
            site.launch(name)
        site.settled(3)
        assert read(client, run, "both", "stdout") == "good\n"


def count_log_holders(client: Client) -> list[int]:
    """Returns for each server among how many servers it knows its logs to have two copies."""
    keys, _ = client.kv.snapshot("/servers/")
    return [len(json.loads(key.value).get("log_holders", ())) for key in keys]


@pytest.mark.covered_by(
    "unit/server/test_server_task_logs_repair.py::test_a_new_server_gets_what_its_predecessor_had",
    "unit/server/test_server_task_logs_repair.py::test_every_log_has_two_equal_copies_again",
    "acceptance/cluster/test_cluster_logs.py"
    "::test_logs_stay_when_the_machine_of_the_worker_is_gone",
)
def test_logs_outlive_all_servers_that_had_them_at_first(tmp_path: Path) -> None:
    with a_site(tmp_path) as (site, client):
        site.worker("w1")
        client.apply(site.write("short.yaml", SHORT))
        run = client.submit("short").id
        assert client.wait(run, timeout=60).state is RunState.FAILED
        until(lambda: sum(has_copy(site.folder_of(server), run) for server in "abc") == 2)
        site.lose_machine("w1")
        for lost in [name for name in "abc" if has_copy(site.folder_of(name), run)]:
            until(lambda: count_log_holders(client) == [3, 3, 3])
            site.processes()
            site.kill(lost)
            shutil.rmtree(site.folder_of(lost))
            assert site.cli("cluster", "replace", lost, "--yes").returncode == 0
            # A script that replaces one server after another must not find a moment without it.
            assert "only one copy" in " ".join(client.cluster().advice)
            joins = ["--join", site.address(site.leader(among=site.others(lost)))]
            site.launch(lost, *joins, "--token-file", site.token()).ready()
            site.settled(3)
            until(lambda: sum(has_copy(site.folder_of(server), run) for server in "abc") == 2)
            until(lambda: "only one copy" not in " ".join(client.cluster().advice))
        assert read(client, run, "both", "stdout") == "good\n"
        assert read(client, run, "both", "stderr") == "bad\n"


def test_a_followed_log_is_whole_when_the_leader_changes(tmp_path: Path) -> None:
    with a_site(tmp_path) as (site, client):
        site.worker("w1")
        # On a busy machine the next leader comes late.
        client.apply(site.write("flow.yaml", FLOW.replace("lease: 10s", "lease: 40s")))
        run = client.submit("flow").id
        follower = Follower(client, run, "count")
        for _ in range(2):
            known = len(follower.text())
            until(lambda known=known: len(follower.text()) > known + 500)
            old = site.leader()
            site.processes()
            site.kill(old)
            assert site.leader(among=site.others(old)) != old
            site.launch(old).ready()
            site.settled(3)
        # The attempt goes on without the worker, and the next one finds all of its output, also
        # that of a task that has failed just before.
        client.apply(site.write("short.yaml", SHORT))
        short = client.submit("short").id
        assert client.wait(short, timeout=60).state is RunState.FAILED
        site.processes()
        site.kill("w1")
        site.worker("w1")
        known = counted(follower.text())
        until(lambda: counted(follower.text()) > known + 50)
        until(lambda: sum(has_copy(site.folder_of(server), short) for server in "abc") == 2)
        # The new leaders have got all of it, also what was written before they led.
        before = follower.text()
        until_copied(site, run, before)
        site.lose_machine("w1")
        assert counted(read(client, run, "count", "stdout")) >= counted(before)
        client.cancel(run)
        follower.wait()
        counted(follower.text())


@pytest.mark.limits
def test_a_task_that_writes_without_a_pause_delays_no_keep_alive(tmp_path: Path) -> None:
    with a_site(tmp_path) as (site, client):
        site.worker("w1")
        client.apply(site.write("flood.yaml", FLOOD))
        leader, run = site.leader(), client.submit("flood").id
        follower = Follower(client, run, "flood")
        until(lambda: sum(piece.skipped for piece in list(follower.pieces)) > 200 << 20)
        assert site.leader() == leader
        (task,) = client.tasks(run)
        assert [attempt.state for attempt in task.attempts] == [AttemptState.RUNNING]
        assert "UNREACHABLE" not in "".join(line.text for line in client.story(run))
        # The first copy has only the beginning.
        until(lambda: any(copied(site, server, run) > 100 << 20 for server in site.servers))
        site.lose_machine("w1")
        pieces = list(client.logs(run, "flood", stream="stdout"))
        assert pieces[0].offset == 0
        assert pieces[0].text.startswith("a long line of a task that writes without a pause\n")
        # The newest output is there too, behind a gap.
        assert pieces[-1].offset > 100 << 20
        client.cancel(run)


@pytest.mark.covered_by(
    "unit/server/test_server_task_logs_disk_store.py::test_a_full_disk_gets_no_logs",
    "unit/server/test_server_task_logs_disk_store.py"
    "::test_the_oldest_files_go_when_all_are_too_large",
    "unit/server/test_server_task_logs_async_store.py"
    "::test_after_a_failure_the_files_are_opened_again",
)
def test_logs_that_fill_their_disk_stop_no_server(tmp_path: Path, small_disk: Path) -> None:
    """All copies of a server may have 10 MiB there, those of a run 1 MiB."""
    site = LogSite(tmp_path)
    site.env["GRAMPUS_LOG_DIR"] = str(small_disk)
    try:
        site.grow()
        with site.client() as client:
            site.worker("w1")
            client.apply(site.write("long.yaml", LONG))

            def run(word: str) -> str:
                id = client.submit("long", {"word": word}).id
                assert client.wait(id, timeout=60).state is RunState.SUCCEEDED
                return id

            runs = [run(str(number)) for number in range(25)]
            until(lambda: has_copy(small_disk, runs[-1]))
            for folder in small_disk.iterdir():
                assert sum(file.stat().st_size for file in folder.iterdir()) < 12 << 20
            with suppress(OSError), (small_disk / "other").open("wb") as file:
                while True:
                    file.write(bytes(1 << 20))
            late = run("late")
            states = [member.state for member in client.cluster().members]
            assert sorted(states) == ["follows", "follows", "leads"]
            until(lambda: "cannot keep copies of logs" in " ".join(client.cluster().advice))
            (small_disk / "other").unlink()
            until(lambda: has_copy(small_disk, late))
            site.lose_machine("w1")
            for id, word in ((runs[-1], "24"), (late, "late")):
                text = read(client, id, "write", "stdout")
                assert text.startswith(f"begin {word}\n")
                assert text.endswith("end\n")
            client.delete(late)
            until(lambda: not has_copy(small_disk, late))
            assert has_copy(small_disk, runs[-1])
    finally:
        site.processes()
        site.end()


def has_copy(disk: Path, run: str) -> bool:
    """Whether a server has the whole output of a run."""
    for path in disk.glob("*/*.db"):
        # A new file has no tables for a moment, and an old one goes at any time.
        with suppress(sqlite3.OperationalError):
            with closing(sqlite3.connect(f"file:{path}?mode=ro", uri=True)) as db:
                found = db.execute(
                    "SELECT max(complete) FROM stream WHERE run = ?", [run]
                ).fetchone()
                if found[0]:
                    return True
    return False


def test_copies_are_read_while_a_worker_stands_still(tmp_path: Path) -> None:
    with a_site(tmp_path) as (site, client):
        site.worker("w1")
        client.apply(site.write("flow.yaml", FLOW.replace("lease: 10s", "lease: keep")))
        run = client.submit("flow").id
        follower = Follower(client, run, "count")
        until(lambda: "line 200\n" in follower.text())
        before = follower.text()
        until_copied(site, run, before)
        site.workers["w1"].process.send_signal(signal.SIGSTOP)
        until(lambda: client.tasks(run)[0].attempts[0].state is AttemptState.UNREACHABLE)
        seen = counted(follower.text())
        assert counted(read(client, run, "count", "stdout")) >= counted(before)
        site.workers["w1"].process.send_signal(signal.SIGCONT)
        until(lambda: counted(follower.text()) > seen + 100)
        # Nobody who follows has noticed anything.
        assert [piece.note for piece in follower.pieces if piece.note] == []
        client.cancel(run)
        follower.wait()
