"""What a worker does with values of secrets: they reach the process of the attempt, and nothing of
them stays anywhere else."""

from __future__ import annotations

import asyncio
import base64
import json
import os
import shutil
import signal
import zipfile
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

import pytest

from grampus.domain.definition.version import DEFINITIONS_VERSION, OLDEST_DEFINITIONS
from grampus.domain.run import SECRET_IN_RESULT, AttemptState
from grampus.domain.workflow import Http, Notebook, Python, Shell, Sql
from grampus.protocol import Kill, Report
from grampus.storage.sqlite import StorageFailed
from grampus.worker.core.journal_state import Entry
from grampus.worker.process.process_tree import children
from grampus.worker.process.secret_files import folder_of
from grampus.worker.staging.output_reader import OutputReader
from grampus.worker.warden_client import WardenClient
from tests.integration.worker_ground import Scene, play

TOKEN = "sk-7f9a2c41d8e6b035"
VALUES = {"secrets.crm_token": TOKEN}
FORMS = (TOKEN.encode(), base64.b64encode(TOKEN.encode())[:20])
MODULE = """
import base64, os, resource, sys
import grampus

def forms():
    token = grampus.context().secrets["crm_token"]
    print(token, base64.b64encode(token.encode()).decode(), flush=True)
    print(repr({"t": token}), file=sys.stderr)
    return token

def length():
    open_files = [os.readlink(f"/proc/self/fd/{fd}") for fd in os.listdir("/proc/self/fd")
                  if os.path.lexists(f"/proc/self/fd/{fd}")]
    assert not any("secrets" in name for name in open_files), open_files
    return {
        "length": len(forms()),
        "environment": forms() in str(os.environ),
        "warm": "grampus.worker.warm_pool.warm_shim" in sys.modules,
        "core": resource.getrlimit(resource.RLIMIT_CORE)[0] in (0, 1),
    }

def leak():
    return {"a": [forms()]}

def fail():
    raise ValueError(f"no access with {forms()}")
"""


def holders(folder: Path) -> list[str]:
    """Returns the files in the folder that contain a form of the token. Others may be removed
    meanwhile."""
    found = []
    for parent, _, names in os.walk(folder):
        for path in (Path(parent, name) for name in names):
            with suppress(FileNotFoundError):
                if path.is_file() and any(form in path.read_bytes() for form in FORMS):
                    found.append(str(path.relative_to(folder)))
    return found


def folders() -> list[str]:
    """Returns what is in the folder where tasks find secrets as files."""
    return [str(path) for path in Path("/dev/shm").iterdir()]


def bundle(scene: Scene) -> str:
    archive = scene.folder / "b.zip"
    with zipfile.ZipFile(archive, "w") as file:
        file.writestr("m.py", MODULE)
    return scene.server.blobs.put(archive.read_bytes())


@pytest.mark.parametrize("kind", ["subreaper", "auto"])
def test_a_plain_shell_task_gets_secrets_in_its_environment(kind: str, tmp_path: Path) -> None:
    async def story(scene: Scene) -> None:
        server = scene.server
        server.assign(
            1,
            Shell(
                'echo "$T"; echo "$T" >&2; cat "$F"; stat -c %a "$F"; ulimit -c; '
                'test "$(cat "$F")" = "$T" && echo "n=$(printf "$T" | wc -c)" > "$GRAMPUS_OUTPUT"; '
                'echo "$F" > name'
            ),
            env={"T": "{{ secrets.crm_token }}", "F": "{{ secrets.crm_token | file }}"},
            cwd=str(tmp_path),
            values=VALUES,
        )
        report = await server.final(1)
        assert (report.state, report.error) == (AttemptState.SUCCEEDED, "")
        assert report.output is not None
        assert report.output.data == b'{"n":"19"}'
        hidden = b"*" * 19
        assert (await server.log(1)).data in (
            hidden + b"\n" + hidden + b"600\n1\n",
            hidden + b"\n" + hidden + b"600\n0\n",
        )
        assert (await server.log(1, "stderr")).data == hidden + b"\n"
        path = Path((tmp_path / "name").read_text().strip())
        assert (path.parent.parent, path.name) == (Path("/dev/shm"), "crm_token")
        assert not path.parent.exists()
        assert holders(scene.folder) == []
        server.assign(2, Shell("ulimit -c"))
        await server.final(2)
        assert (await server.log(2)).data != b"1\n"

    play(tmp_path, story, containment=kind)


def test_a_python_task_gets_secrets_cold_and_warm(tmp_path: Path) -> None:
    async def story(scene: Scene) -> None:
        server, hash, n, places = scene.server, bundle(scene), 0, set[bool]()
        # A fork server exists some time after the second attempt, where there are namespaces.
        wanted = {False, True} if scene.containment == "pid-namespace" else {False}
        async with asyncio.timeout(60):
            while places != wanted or n < 3:
                n += 1
                call = Python("m:length")
                server.assign(n, call, bundle=hash, secrets=("crm_token",), values=VALUES)
                report = await server.final(n)
                assert report.state == AttemptState.SUCCEEDED, report.error
                assert report.output is not None
                result = json.loads(report.output.data or b"")
                places.add(result.pop("warm"))
                assert result == {"length": 19, "environment": False, "core": True}
                assert (await server.log(n)).data.count(b"*") == 2 * (19 + 25)
                assert holders(scene.folder) == []

    play(tmp_path, story)


def test_a_result_with_a_secret_fails_and_names_it(tmp_path: Path) -> None:
    async def story(scene: Scene) -> None:
        server = scene.server
        server.assign(1, Python("m:leak"), bundle=bundle(scene), values=VALUES)
        env = {"T": "{{ secrets.crm_token }}"}
        server.assign(2, Shell("echo a=$T > $GRAMPUS_OUTPUT"), env=env, values=VALUES)
        big = Shell("(printf a=; yes $T | head -c 100000 | tr -d '\\n') > $GRAMPUS_OUTPUT")
        server.assign(3, big, env=env, values=VALUES)
        for n in (1, 2, 3):
            report = await server.final(n)
            assert report.state == AttemptState.FAILED
            assert "secrets.crm_token" in report.error
            assert report.exception == (SECRET_IN_RESULT,)
            assert report.output is None
        server.assign(4, Shell("echo $T > $GRAMPUS_OUTPUT"), env=env, values=VALUES)
        assert (await server.final(4)).state == AttemptState.FAILED
        await gone(scene)

    play(tmp_path, story)


async def printed(scene: Scene, n: int) -> bytes:
    """Waits until a running attempt has written something, and returns it."""
    async with asyncio.timeout(30):
        while not (data := (await scene.server.log(n)).data):  # noqa: ASYNC110
            await asyncio.sleep(0.05)
    return data


async def gone(scene: Scene) -> None:
    """Waits until no file has a form of the token: of attempts that are over, files are removed
    after the report."""
    async with asyncio.timeout(20):
        while holders(scene.folder):  # noqa: ASYNC110
            await asyncio.sleep(0.02)


@pytest.mark.workbench
def test_an_executed_notebook_shows_no_secret(tmp_path: Path) -> None:
    """One that has failed is kept with masks, to see why. `os.environ` has what `env` says."""

    def note(*lines: str) -> str:
        cell = {
            "cell_type": "code", "id": "a", "metadata": {}, "outputs": [], "execution_count": None,
            "source": "\n".join(["import os", *lines]),
        }  # fmt: skip
        return json.dumps({"cells": [cell], "metadata": {}, "nbformat": 4, "nbformat_minor": 5})

    async def story(scene: Scene) -> None:
        server, archive = scene.server, scene.folder / "b.zip"
        with zipfile.ZipFile(archive, "w") as file:
            file.writestr("shows.ipynb", note("print(os.environ['T'])"))
            file.writestr("fails.ipynb", note("print(os.environ['T'])", "1 / 0"))
        hash = server.blobs.put(archive.read_bytes())
        for n, name in enumerate(("shows", "fails"), 1):
            server.assign(
                n, Notebook(file=f"{name}.ipynb"), bundle=hash, values=VALUES,
                env={"T": "{{ secrets.crm_token }}"},
            )  # fmt: skip
            assert (await server.final(n)).state == AttemptState.FAILED
        shown, failed = (r for r in server.reports if r.exit is not None)
        assert shown.error.startswith("its notebook contains the value of secrets.crm_token")
        assert "ZeroDivisionError" in failed.error
        assert failed.output is not None
        assert b"*" * 19 in (failed.output.data or b"")
        await gone(scene)

    play(tmp_path, story)


def test_reasons_of_failures_are_masked(tmp_path: Path) -> None:
    async def story(scene: Scene) -> None:
        server = scene.server
        env = {"T": "{{ secrets.crm_token }}"}
        server.assign(1, Python("m:fail"), bundle=bundle(scene), values=VALUES)
        server.assign(2, Shell('echo "no $T" >&2; exit 3'), env=env, values=VALUES)
        server.assign(3, Shell('echo "${T}x$T$T$T$T" > $GRAMPUS_OUTPUT'), env=env, values=VALUES)
        server.assign(4, Shell("true"), env={"PATH": "/{{ secrets.crm_token }}"}, values=VALUES)
        server.assign(5, Shell("echo $T; sleep 60"), env=env, values=VALUES, timeout=300)
        server.assign(6, Shell("echo $T; kill -9 $$"), env=env, values=VALUES)
        url = {"connections.db.url": f"postgresql://u:{TOKEN}@127.0.0.1:1/x"}
        server.assign(7, Sql("{{ connections.db.url }}", "select 1"), values=url)
        server.assign(8, Http("http://127.0.0.1:1/{{ secrets.crm_token }}"), values=VALUES)
        reports: list[Report] = [await server.final(n) for n in range(1, 9)]
        assert not any(TOKEN in repr(report) for report in reports)
        assert reports[0].error == f"ValueError: no access with {'*' * 19}"
        assert reports[1].error == f"exit code 3: no {'*' * 19}"
        assert [r.state for r in reports[4:6]] == [AttemptState.TIMED_OUT, AttemptState.FAILED]
        assert reports[4].error == "it ran longer than its timeout"
        assert (await server.log(5)).data == b"*" * 19 + b"\n"
        await gone(scene)

    play(tmp_path, story, slots=8)


def test_the_next_worker_masks_what_an_earlier_one_has_launched(tmp_path: Path) -> None:
    async def story(scene: Scene) -> None:
        server = scene.server
        command = 'echo "$T"; until test -e go; do sleep 0.05; done; echo "$T" >&2; exit 3'
        server.assign(
            1, Shell(command), env={"T": "{{ secrets.crm_token }}"}, values=VALUES,
            cwd=str(tmp_path),
        )  # fmt: skip
        await printed(scene, 1)
        # Not in the shared files: for a moment they are read as those of the slot's last attempt.
        assert holders(scene.folder) == ["worker/attempts/slot0.private.out"]
        await scene.restart()
        assert await printed(scene, 1) == b"*" * 19 + b"\n"
        (tmp_path / "go").touch()
        report = await server.final(1)
        assert report.error == f"exit code 3: {'*' * 19}"
        assert (await server.log(1)).data == b"*" * 19 + b"\n"
        await gone(scene)

    play(tmp_path, story)


def test_a_result_stays_until_its_report_is_in_the_journal(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def story(scene: Scene) -> None:
        journal = scene.worker._journal
        write = journal.write

        def write_no_report(entries: Iterable[Entry]) -> None:
            if any(isinstance(entry, Report) for entry in entries):
                raise StorageFailed("the disk is full")
            write(entries)

        monkeypatch.setattr(journal, "write", write_no_report)
        command = "printf 'k=%09000d' 7 > $GRAMPUS_OUTPUT"
        scene.server.assign(1, Shell(command), env={"T": "{{ secrets.crm_token }}"}, values=VALUES)
        await asyncio.Event().wait()

    with pytest.raises(ExceptionGroup) as caught:
        play(tmp_path, story)
    assert caught.group_contains(StorageFailed, match="the disk is full")

    async def next_worker(scene: Scene) -> None:
        report = await scene.server.final(1)
        assert (report.state, report.error) == (AttemptState.SUCCEEDED, "")

    play(tmp_path, next_worker)


def test_servers_get_masked_output_only(tmp_path: Path) -> None:
    """The value is written in two parts, so that the worker sends between them."""

    async def story(scene: Scene) -> None:
        server = scene.server
        server.keeps_logs = True
        await scene.restart()
        wait = f"until test -e {tmp_path}/go; do sleep 0.05; done"
        server.assign(
            1, Shell(f'printf "first\\n${{T%d8*}}"; {wait}; echo "d8${{T#*d8}} last"; exit 1'),
            env={"T": "{{ secrets.crm_token }}"}, values=VALUES,
        )  # fmt: skip
        await server.until(lambda: server.stored.get((1, "stdout")))
        assert server.stored[1, "stdout"] == b"first\n"
        (tmp_path / "go").touch()
        wanted = b"first\n" + b"*" * 19 + b" last\n"
        await server.until(lambda: len(server.stored[1, "stdout"]) >= len(wanted))
        assert server.stored[1, "stdout"] == wanted

    play(tmp_path, story)


def test_attempts_with_different_secrets_follow_each_other_in_one_slot(tmp_path: Path) -> None:
    """With and without a value in their logs, and with the folder of all output removed between."""

    async def story(scene: Scene) -> None:
        server, env = scene.server, {"T": "{{ secrets.crm_token }}"}
        for n in range(1, 10):
            values = {"secrets.crm_token": f"{TOKEN}-{n}"}
            if n == 5:
                shutil.rmtree(scene.folder / "worker" / "attempts")
            wait = f"until test -e {tmp_path}/go{n}; do sleep 0.01; done"
            shown = ("plain", "$T", "clean")[n % 3]
            command = Shell(f'echo "{shown}"; {wait}')
            if shown == "plain":
                server.assign(n, command)
            else:
                server.assign(n, command, env=env, values=values)
            wanted = shown.replace("$T", "*" * 21).encode() + b"\n"
            assert await printed(scene, n) == wanted
            (tmp_path / f"go{n}").touch()
            assert (await server.final(n)).state == AttemptState.SUCCEEDED
            assert (await server.log(n)).data == wanted
            assert holders(scene.folder) == []

    play(tmp_path, story, slots=1)


def test_an_end_before_the_masks_is_no_gap(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The worker is gone after the warden has reported the end, and before anything is masked."""

    async def story(scene: Scene) -> None:
        server, reached = scene.server, asyncio.Event()

        async def never(*_: object) -> None:
            reached.set()
            await asyncio.Event().wait()

        with monkeypatch.context() as patch:
            patch.setattr(OutputReader, "read_now", lambda *_: None)
            patch.setattr(OutputReader, "read", never)
            server.assign(
                1, Shell('echo "$T"; echo "no $T" >&2; exit 3'),
                env={"T": "{{ secrets.crm_token }}"}, values=VALUES,
            )  # fmt: skip
            async with asyncio.timeout(30):
                await reached.wait()
            assert len(holders(scene.folder)) == 2
            assert (await server.log(1)).data == b""
            assert not any(r.n == 1 and r.exit is not None for r in server.reports)
        await scene.restart()
        assert (await server.final(1)).error == f"exit code 3: no {'*' * 19}"
        assert (await server.log(1)).data == b"*" * 19 + b"\n"
        assert holders(scene.folder) == []

    play(tmp_path, story)


@pytest.mark.rotates("kind")
@pytest.mark.parametrize("kind", ["subreaper", "auto"])
@pytest.mark.parametrize("victim", ["warden", "shim"])
def test_nothing_stays_if_the_warden_or_the_shim_is_killed(
    victim: str, kind: str, tmp_path: Path
) -> None:
    async def story(scene: Scene) -> None:
        server = scene.server
        env = {"T": "{{ secrets.crm_token }}", "F": "{{ secrets.crm_token | file }}"}
        server.assign(
            1, Shell('echo "k=$T" >"$GRAMPUS_OUTPUT"; echo "$T"; sleep 60'), env=env, values=VALUES
        )
        await printed(scene, 1)
        folder = folder_of(server.registrations[-1].instance, 1)
        assert folder in folders()
        # Only the attempt sees what is in it, where it has mounts of its own.
        hidden = scene.containment == "pid-namespace"
        assert os.listdir(folder) == ([] if hidden else ["crm_token"])
        if victim == "warden":
            scene.kill_warden()
        else:
            warden = scene.worker._supervisor.warden
            assert warden is not None
            for pid in children(warden.pid):
                os.kill(pid, signal.SIGKILL)
        assert (await server.final(1)).state == AttemptState.LOST
        assert folder not in folders()
        await gone(scene)

    play(tmp_path, story, containment=kind)


def test_no_repr_shows_a_value(tmp_path: Path) -> None:
    async def story(scene: Scene) -> None:
        server = scene.server
        server.assign(1, Shell("sleep 60"), env={"T": "{{ secrets.crm_token }}"}, values=VALUES)
        await server.until(lambda: any(r.n == 1 for r in server.reports))
        staged = scene.worker._staged.get(1)
        attempt = scene.worker._core.attempts.live[1]
        assert staged is not None
        shown = repr(staged), repr(attempt), repr(scene.worker._staged.launch(1))
        assert not any(TOKEN in text for text in shown)

    play(tmp_path, story)


def test_a_warden_of_the_previous_release_is_replaced_when_it_is_idle(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def story(scene: Scene) -> None:
        server, attach = scene.server, WardenClient.attach.__func__  # type: ignore[attr-defined]

        async def attach_old(*given: object) -> object:
            client = await attach(*given)
            client.definitions = OLDEST_DEFINITIONS
            return client

        monkeypatch.setattr(WardenClient, "attach", classmethod(attach_old))
        server.assign(1, Shell("sleep 60"))
        await server.until(lambda: any(r.n == 1 for r in server.reports))
        await scene.restart()
        first, second = server.registrations
        assert (first.instance, first.definitions) == (second.instance, DEFINITIONS_VERSION)
        assert second.definitions == OLDEST_DEFINITIONS
        server.send(Kill(server.session, 1, "enough"))
        await server.final(1)
        await server.until(lambda: scene.worker._core.idle)
        await scene.restart()
        third = server.registrations[-1]
        assert third.instance != first.instance
        assert third.definitions == DEFINITIONS_VERSION

    play(tmp_path, story)
