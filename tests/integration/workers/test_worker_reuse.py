"""Attempts that share a process: what each has for itself, and when the process is not reused."""

from __future__ import annotations

import io
import os
import signal
from pathlib import Path

import msgspec
import pytest

from grampus.domain.workflow import Python, Task
from grampus.protocol import Invocation
from grampus.tasks.launch import LaunchSettings, plan, prepare
from grampus.tasks.results.output import ReportedError, read_output
from grampus.worker.process.file_tree import is_top_unmodified, mark_unmodified
from grampus.worker.process.process_tree import children, find_marked
from grampus.worker.process.secret_files import folder_of
from grampus.worker.process.warden_messages import Launch, LaunchSecrets
from grampus.worker.reuse.process_key import shared_process
from tests.support.processes.warden_ground import ALL_KINDS, play, until, with_own_mounts

SOURCE = """
import atexit, ctypes, os, signal, subprocess, sys, threading, time, warnings
from grampus.sdk.context import context
ME, KEPT = os.urandom(8).hex(), []
os.environ["FROM_IMPORT"] = "kept"
KEY_FILE = os.environ.get("KEY_FILE")
if "LD_LIBRARY_PATH" in os.environ:
    os.environ["LD_LIBRARY_PATH"] += ":/more"
    os.environ["PGPASSWORD"] = os.environ["TOKEN"]
def shows_password(): return [ME, "PGPASSWORD" in open("/proc/self/environ").read()]
def me(): return ME
def speak(word):
    print(word, end="")
    sys.stdout.flush()
    subprocess.run(["echo", "-n", "", "child", word])
    ctypes.CDLL(None).printf(b" c %s", word.encode())
    sys.stderr.write(word)
    return [ME, context().run, context().attempt, context().fencing_token, context().params]
def disturb():
    import late
    os.environ["LEFT"] = os.environ["FROM_IMPORT"] = "x"
    os.putenv("HIDDEN", "x")
    del os.environ["OWN"]
    os.chdir("/"); os.umask(0); signal.signal(signal.SIGTERM, signal.SIG_IGN); signal.alarm(100)
    sys.stdout = open(os.devnull, "w")
    return ME
def look():
    print("seen")
    names = "echo $LEFT,$HIDDEN,$OWN,$FROM_IMPORT,$LATE,$GRAMPUS_REUSE"
    return [ME, subprocess.getoutput(names), os.getcwd() == os.path.dirname(__file__),
            os.umask(0o22) == 0, int(signal.getsignal(signal.SIGTERM)), signal.alarm(0),
            sorted(os.listdir())]
def secret(): return [ME, dict(context().secrets), KEY_FILE and open(KEY_FILE).read()]
def note(word):
    import logging.handlers
    if not KEPT:
        KEPT.append(os.dup(2))
        buffer = logging.handlers.MemoryHandler(9, target=logging.FileHandler("/dev/stdout"))
        logging.root.addHandler(buffer)
        type("TMonitor", (threading.Thread,), {"__module__": "tqdm._monitor"})(target=time.sleep, args=(600,), daemon=True).start()
    logging.warning(word)
    os.write(KEPT[0], word.encode())
    warnings.warn("odd")
    zone, os.environ["TZ"] = time.tzname[0], "XYZ-9"
    time.tzset()
    return [ME, zone == "XYZ", os.get_inheritable(KEPT[0])]
async def ask():
    import asyncio, socket
    if not KEPT:
        ours, theirs = socket.socketpair()
        KEPT.extend([theirs, *await asyncio.open_connection(sock=ours)])
    asyncio.get_running_loop().call_soon(KEPT[0].send, b"x")
    await KEPT[1].read(1)
    return await asyncio.to_thread(me)
async def background():
    import asyncio
    KEPT.append(asyncio.create_task(asyncio.sleep(600)))
def hang(): print("up"); time.sleep(600)
def polite():
    stop = []
    signal.signal(signal.SIGTERM, lambda *_: stop.append(1))
    print("up")
    while not stop: time.sleep(0.005)
def fail(): raise ValueError("bad month")
def crash(): os._exit(0)
def thread(): threading.Thread(target=lambda: (time.sleep(0.05), print("late"))).start()
def daemon(): threading.Thread(target=time.sleep, args=(600,), daemon=True).start()
def child(): subprocess.Popen(["sleep", "600"])
def orphan(): atexit.register(print, "late"); os.system("setsid sleep 600 &")
def save_late(path): atexit.register(lambda: (time.sleep(1.2), open(path, "w").close()))
def write(): open("made", "w").close()
def edit(): open("data/rows", "a").write("x")
def close(): sys.stdout.close()
def leak(): KEPT.extend(os.open(os.devnull, os.O_RDONLY) for _ in range(120))
def grow(): sys.modules["grampus.tasks.reuse.loop"].MAX_MEMORY_GROWTH = 1 << 20; KEPT.append(b"x" * (8 << 20))
"""  # noqa: E501


class Sharing:
    """Launches functions of SOURCE as the worker does, each with a copy of the bundle."""

    def __init__(self, ground):
        self.ground, self.n = ground, 0

    def folder(self, n):
        return self.ground.folder / "copies" / str(n)

    def start(self, call, args=None, secrets=None, version=1, timeout=None, env=None):
        self.n = n = self.n + 1
        folder = self.folder(n)
        folder.mkdir(parents=True)
        (folder / "mod.py").write_text(SOURCE)
        (folder / "late.py").write_text("import os; os.environ['LATE'] = 'too'")
        (folder / "data").mkdir()
        (folder / "data" / "rows").touch()
        mark_unmodified(str(folder))
        action = Python(f"mod:{call}", args or {})
        task = Task("t", action, env={"OWN": "own", **(env or {})}, reuse=True)
        work = Invocation(
            run="run" if env else f"run{n}", workflow="flow", version=version, task="t", attempt=n,
            fencing_token=1000 + n, spec=msgspec.json.encode(task),
            params=b"{}" if env else b'{"n":%d}' % n, tick=0, tz="UTC", inputs={}, bundle="hash",
            secrets=secrets or {},
        )  # fmt: skip
        settings = LaunchSettings({"PATH": "/usr/bin:/bin"})
        process = prepare(work, settings, str(folder), str, str(folder))
        place = folder_of(self.ground.client.instance, n)
        files = {name: f"{place}/key" for name in plan(work.spec).secret_files}
        launch = Launch(
            n, process.argv, process.env, process.cwd, timeout, 5_000, f"run/task.{n}",
            spec=process.spec, reuse=shared_process(work, process, str(folder)),
            secrets=LaunchSecrets(secrets, files, place if files else "") if secrets else None,
        )  # fmt: skip
        self.ground.client.send(launch)
        return n

    async def run(self, call, args=None, **options):
        end = await self.ground.ended(self.start(call, args, **options))
        assert not end.error
        if not end.output:
            return None
        found = read_output(io.BytesIO(end.small), shell=False)
        if isinstance(found, ReportedError):
            return found.error
        return msgspec.json.decode(end.small[found.offset :])

    def text(self, suffix="out"):
        return self.ground.file(self.n, suffix).read_text()

    def processes(self):
        return find_marked(self.ground.client.instance)


def tell(folder, story, kind="subreaper"):
    play(lambda ground: story(Sharing(ground)), folder, kind, 1, python=with_own_mounts(folder))


def test_each_attempt_has_its_own_output_context_and_environment(tmp_path):
    async def story(sharing):
        me = await sharing.run("me")
        for n, word in ((2, "one"), (3, "two")):
            found = await sharing.run("speak", {"word": word})
            assert found == [me, f"run{n}", n, 1000 + n, {"n": n}]
            assert (sharing.text(), sharing.text("err")) == (f"{word} child {word} c {word}", word)
        assert await sharing.run("disturb") == me
        files = ["__pycache__", "data", "late.py", "mod.py"]
        assert await sharing.run("look") == [me, ",,own,kept,too,", True, False, 0, 0, files]
        assert sharing.text() == "seen\n"

    tell(tmp_path, story)


def test_kept_handlers_and_descriptors_write_to_the_log_of_the_running_attempt(tmp_path):
    async def story(sharing):
        me = await sharing.run("me")
        for word in ("one", "two", "three"):
            assert await sharing.run("note", {"word": word}) == [me, False, False]
            assert sharing.text() == f"{word}\n"
            assert sharing.text("err").startswith(word)
            assert "UserWarning: odd" in sharing.text("err")
        assert sharing.ground.file(2, "out").read_text() == "one\n"

    tell(tmp_path, story)


def test_async_functions_keep_their_connections(tmp_path):
    async def story(sharing):
        me = await sharing.run("me")
        assert [await sharing.run("ask") for _ in range(3)] == [me] * 3
        await sharing.run("background")
        assert not sharing.processes()
        assert "asyncio tasks" in (sharing.ground.folder / "warden.log").read_text()

    tell(tmp_path, story)


def test_does_not_reuse_a_process_that_failed_or_left_something(tmp_path):
    async def story(sharing):
        seen = set()
        calls = "fail crash thread daemon child orphan write edit close leak grow".split()
        for call in calls:
            seen.add(await sharing.run("me"))
            assert await sharing.run(call) == ("ValueError: bad month" if call == "fail" else None)
            assert not sharing.processes(), call
            assert not is_top_unmodified(str(sharing.folder(sharing.n)))  # The worker removes it.
            if call in ("thread", "orphan"):
                assert sharing.text() == "late\n"
        assert len(seen) == len(calls)
        log = (sharing.ground.folder / "warden.log").read_text()
        for reason in (
            "threads",
            "processes",
            "its folder",
            "closed stdout",
            "files open",
            "memory",
        ):
            assert reason in log

    tell(tmp_path, story)


@pytest.mark.rotates("kind")
@pytest.mark.parametrize("kind", ALL_KINDS)
def test_ends_attempts_and_idle_processes_in_each_containment(tmp_path, kind):
    async def story(sharing):
        ground, seen = sharing.ground, [await sharing.run("me")]
        assert await sharing.run("me") == seen[0]
        end = await ground.ended(sharing.start("hang", timeout=50))
        assert (end.cause, end.exit, sharing.processes()) == ("timeout", -signal.SIGTERM, [])
        n = sharing.start("polite")
        await ground.written(ground.live(await ground.slot_of(n)), "up")
        ground.end(n)
        assert ((await ground.ended(n)).cause, sharing.processes()) == ("end", [])
        seen.append(await sharing.run("me"))
        await sharing.run("orphan")
        assert not sharing.processes()
        seen.append(await sharing.run("me"))
        (idle,) = sharing.processes()
        os.kill(idle, signal.SIGKILL)
        await until(lambda: "Z" in Path(f"/proc/{idle}/stat").read_text().split(), "it is dead")
        seen.append(await sharing.run("me"))
        n = sharing.start("hang")
        await ground.written(ground.live(await ground.slot_of(n)), "up")
        (shim,) = children(ground.client.pid)
        os.kill(shim, signal.SIGKILL)
        assert ((await ground.ended(n)).cause, sharing.processes()) == ("lost", [])
        seen.append(await sharing.run("me"))
        assert len(set(seen)) == 5
        assert all(len(each) == 16 for each in seen)
        os.kill(ground.client.pid, signal.SIGKILL)
        await until(lambda: not sharing.processes(), "the idle process has followed its warden")
        await ground.gone.wait()
        await ground.start()  # It removes the cgroup of the killed one.

    tell(tmp_path, story, kind)


def test_shares_only_with_the_same_secrets_and_version_and_keeps_few_processes(tmp_path):
    async def story(sharing):
        given = {
            "secrets": {"secrets.key": "first"},
            "env": {"KEY_FILE": "{{ secrets.key | file }}"},
        }
        first = await sharing.run("secret", **given)
        assert first[1:] == [{"key": "first"}, "first"]
        plain = await sharing.run("secret")
        assert plain[1:] == [{}, None]
        assert await sharing.run("secret", **given) == first
        rotated = await sharing.run("secret", **{**given, "secrets": {"secrets.key": "second"}})
        assert rotated[1:] == [{"key": "second"}, "second"]
        assert await sharing.run("secret", **given) == first
        newer = await sharing.run("secret", version=2)
        assert len({each[0] for each in (first, plain, rotated, newer)}) == 4
        assert not any(sharing.ground.client.instance in name for name in os.listdir("/dev/shm"))
        await until(lambda: len(sharing.processes()) == 2, "two are kept for one slot")
        copies = sharing.ground.folder / "copies"
        await until(lambda: len(list(copies.glob("*.kept"))) == 2, "the others have no folders")
        log = (sharing.ground.folder / "warden.log").read_text()
        assert "Traceback" not in log
        assert log.count("is not reused: this worker keeps at most 2") == 1

    tell(tmp_path, story)


def test_an_idle_process_gets_the_time_to_exit(tmp_path):
    async def story(sharing):
        await sharing.run("save_late", {"path": str(tmp_path / "saved")})
        for version in (2, 3):
            await sharing.run("me", version=version)
        await until((tmp_path / "saved").exists, "its exit handler has finished")

    tell(tmp_path, story)


def test_a_later_attempt_does_not_restart_with_what_the_import_has_set(tmp_path):
    env = {"LD_LIBRARY_PATH": "/{{ run.workflow }}", "TOKEN": "{{ secrets.s }}"}

    async def story(sharing):
        options = {"env": env, "secrets": {"secrets.s": "hidden"}}
        me = await sharing.run("me", **options)
        assert await sharing.run("shows_password", **options) == [me, False]

    tell(tmp_path, story)
