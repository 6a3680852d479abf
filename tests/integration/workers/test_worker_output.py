"""What a worker reports of the output of real attempts: reasons of failures, and the order."""

from __future__ import annotations

import asyncio
import re
import zipfile
from unittest.mock import Mock

from grampus.domain.run import AttemptState
from grampus.domain.workflow import Python, Shell
from grampus.protocol import ReadLog
from grampus.worker.staging.staged_attempts import CORE_DUMPS
from tests.integration.worker_ground import RUN, play
from tests.unit.worker.test_worker_output_failure_reason import torchrun_footer

SOURCE = r"""
import logging, os, subprocess, sys
log = logging.getLogger(__name__)
IMPORTED_BY = os.getpid()
GRAMPUS_WARM = True
NAME = os.fsdecode(b"caf\xe9.csv")

def mixed():
    for number in range(300):
        log.info("%d", number); print(number)
    return IMPORTED_BY != os.getpid()
def named():
    print(NAME, "\ud83d"); log.info(NAME)
    error = ValueError(NAME); error.add_note(NAME)
    raise error
def grouped(): raise ExceptionGroup("two", [OSError(NAME), KeyError()])
class Mute(Exception):
    def __str__(self): raise SystemExit
def mute(): raise Mute
def closed(): sys.stdout.close(); sys.stderr.close(); raise KeyError("k")
def leaves(): print("no rows"); log.info("done"); sys.exit(2)
def calls(): subprocess.run("echo no rows; exit 3", shell=True, check=True)
def name(): return NAME
"""


def bundle(scene):
    with zipfile.ZipFile(scene.folder / "b.zip", "w") as file:
        file.writestr("m.py", SOURCE)
    return scene.server.blobs.put((scene.folder / "b.zip").read_bytes())


async def merged_log(server, n):
    sections = []
    for stream in ("stdout", "stderr"):
        await server.log(n)
        request = ReadLog(server.session, n, RUN, f"t{n}", 1, stream, 0, 1 << 20, True)
        chunk, start = await server.bulk.request(request, 10), 0
        for end, rank in chunk.order:
            sections.append((rank, chunk.data[start:end].decode()))
            start = end
    return "".join(text for _, text in sorted(sections))


def test_a_failure_says_why(tmp_path):
    expected = {
        "named": (r"ValueError: caf\udce9.csv", "ValueError"),
        "grouped": (
            r"ExceptionGroup: two (2 sub-exceptions): OSError: caf\udce9.csv",
            "ExceptionGroup",
        ),
        "mute": ("Mute: (its text cannot be made: SystemExit)", "Mute"),
        "closed": ("KeyError: 'k'", "KeyError"),
        "leaves": ("exit code 2: no rows", "SystemExit"),
        "calls": ("non-zero exit status 3: no rows", "CalledProcessError"),
    }

    async def story(scene):
        server, hash = scene.server, bundle(scene)
        for n, (function, (error, exception)) in enumerate(expected.items(), 1):
            server.assign(n, Python(f"m:{function}"), bundle=hash)
            report = await server.final(n)
            assert (report.error[-len(error) :], report.exception[0]) == (error, exception)
        assert (await server.log(1)).data == rb"caf\udce9.csv \ud83d" + b"\n"
        server.assign(7, Shell(r"printf '\033[31mno such table\033[0m\n'; exit 1"))
        assert (await server.final(7)).error == "exit code 1: no such table"
        frames = "seq -f '\tat a.B.run(B.java:%g)' 900"
        server.assign(20, Shell(f"exec >&2; echo java.io.IOException: full; {frames}; exit 1"))
        assert (await server.final(20)).error == "exit code 1: java.io.IOException: full"
        ranks = "seq -f '[rank1]:   File a.py, line %g' 900"
        script = f"echo '[rank0]: KeyError: 7'; {ranks}; cat <<'END'\n{torchrun_footer(0)}END"
        server.assign(21, Shell(f"exec >&2; {script}\nexit 1"))
        assert (await server.final(21)).error == "exit code 1: [rank0]: KeyError: 7"
        # Colours within a secret keep it from being masked in the log, but not in the reason.
        command = Shell(r"printf 'bad %.4s\033[1m%s\n' $T ${T#????}; exit 1")
        values = {"secrets.token": "hunter2-hunter2"}
        server.assign(8, command, env={"T": "{{ secrets.token }}"}, values=values)
        assert (await server.final(8)).error == "exit code 1: bad " + "*" * 15

    play(tmp_path, story)


def test_the_password_of_a_proxy_is_masked_and_changes_nothing_else(tmp_path, monkeypatch):
    async def story(scene):
        server = scene.server
        monkeypatch.setattr(CORE_DUMPS, "forbid", forbid := Mock())
        server.assign(1, Shell("echo open-sesame; exit 1"))
        assert (await server.final(1)).error == "exit code 1: ***********"
        assert (await server.log(1)).data == b"***********\n"
        server.assign(2, Shell("""echo '{"p": "open-sesame"}' > "$GRAMPUS_OUTPUT" """))
        assert (await server.final(2)).state is AttemptState.SUCCEEDED
        assert not forbid.called

    monkeypatch.setenv("FTP_PROXY", "http://ann:open-sesame@127.0.0.1:9")
    play(tmp_path, story)


def test_a_name_that_is_not_utf8_reaches_a_command(tmp_path):
    async def story(scene):
        server = scene.server
        server.assign(1, Python("m:name"), bundle=bundle(scene))
        inputs = {"t1": (await server.final(1)).output}
        command = Shell("printf %s {{ tasks.t1.output }}")
        server.assign(2, command, inputs=inputs, after=("t1",))
        assert (await server.final(2)).state == AttemptState.SUCCEEDED
        assert (await server.log(2)).data == b"caf\xe9.csv"

    play(tmp_path, story)


def test_logging_and_print_keep_their_order_cold_and_warm(tmp_path):
    async def story(scene):
        server, hash, n, seen = scene.server, bundle(scene), 0, set()
        wanted = {b"false", b"true"} if scene.containment == "pid-namespace" else {b"false"}
        async with asyncio.timeout(60):
            while seen != wanted:
                n += 1
                server.assign(n, Python("m:mixed"), bundle=hash)
                seen.add((await server.final(n)).output.data)
                text = re.sub(r"(?m)^\S+ \S+ INFO", "INFO", await merged_log(server, n))
                assert text == "".join(f"INFO m: {i}\n{i}\n" for i in range(300))

    play(tmp_path, story, containment="auto")


def test_the_order_of_a_command_is_sampled(tmp_path):
    async def story(scene):
        # Each step waits until the shim has recorded the one before.
        order = scene.folder / "worker" / "attempts" / RUN / "t1.1.order"
        command = f"echo 1 >&2; sleep 0.05; echo 2; until [ -s {order} ]; do sleep 0.01; done"
        scene.server.assign(1, Shell(f"{command}; echo 3 >&2"))
        await scene.server.final(1)
        assert await merged_log(scene.server, 1) == "1\n2\n3\n"

    play(tmp_path, story)
