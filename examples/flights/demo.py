"""`make demo`: starts a node, runs the flights workflow on it with live progress, stops the node.

    python examples/flights/demo.py [--out DIR] [--slots N] [--keep]

A second run shows the cache at work, and then a service serves the trained model. In a terminal,
the node keeps running so that you can look at the curves of the sweep in the web console.

Rule: whatever happens, nothing is left running but what `--keep` asks for, and every wait ends. The
exit code is that of `grampus run start --wait`; 130 after Ctrl-C. The results, the node's data and
its log are below `--out` (default: `demo/` of the project): a second demo adds runs to the first.
"""

from __future__ import annotations

import argparse
import contextlib
import ctypes
import json
import os
import queue
import select
import shlex
import shutil
import signal
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NoReturn

HERE = Path(__file__).resolve().parent
PROJECT = HERE.parents[1]
GRAMPUS = Path(sys.executable).parent / "grampus"

PR_SET_PDEATHSIG = 1
#: Seconds until a node has to be ready, until it has to be gone, and until the model has to answer.
READY, GONE, ANSWERS = 60, 45, 120
#: A flight of JetBlue to Boston that leaves at 18:00.
FLIGHT = {"carrier": "B6", "origin": "JFK", "dest": "BOS", "departure": 1080}


class Terminated(KeyboardInterrupt):
    """Somebody sent SIGTERM to the demo alone."""


class DemoFailed(Exception):
    """The demo cannot go on; the text says why and where to look."""


def written(file: Path) -> tuple[int, int] | None:
    """Which writing of the file is there. (Its time is no measure: the kernel's is coarse.)"""
    try:
        status = file.stat()
    except FileNotFoundError:
        return None
    return status.st_ino, status.st_mtime_ns


def main() -> int:
    options = arguments()
    out: Path = options.out.resolve()
    if not GRAMPUS.exists():
        raise DemoFailed(f"{GRAMPUS} does not exist: run `make demo`, which sets everything up")
    out.mkdir(parents=True, exist_ok=True)
    report = out / "report.html"
    before = written(report)
    with node(out, options.slots, options.keep) as server:
        say(f"a node is ready at {server}; its log is {shown(out / 'node.log')}")
        cancel_runs(server)
        say("running examples/flights/flights.py: 336,776 flights")
        code = run(server, out, "--fresh")
        if code == 0 and written(report) in (None, before):
            raise DemoFailed(f"the run succeeded, but {report} was not written")
        if code == 0:
            code = run_again(server, out)
        show_results(out, code)
        if code == 0:
            show_prediction(server)
        asks = not options.keep and sys.stdin.isatty() and sys.stdout.isatty()
        if asks or options.keep:
            show_console(server)
        if asks:
            wait_for_person()
    farewell(out, server if options.keep else None)
    return code


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("--out", type=Path, default=PROJECT / "demo", help="folder for all files")
    parser.add_argument("--slots", type=int, default=max(2, os.cpu_count() or 2))
    parser.add_argument("--keep", action="store_true", help="leave the node running")
    return parser.parse_args()


@contextlib.contextmanager
def node(out: Path, slots: int, keep: bool) -> Iterator[str]:
    """A node that runs while the block does; gives its URL."""
    command = [GRAMPUS, "up", "--data", out / "node", "--listen", f"127.0.0.1:{free_port()}"]
    command += ["--slots", str(slots)]
    with (out / "node.log").open("w") as log:
        # In a session of its own: Ctrl-C comes here first, and the node is then told in order.
        process = subprocess.Popen(
            command,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=log,
            text=True,
            env=environment(),
            start_new_session=True,
            preexec_fn=None if keep else end_with(os.getpid()),
        )
    done = False
    try:
        yield wait_ready(process, out / "node.log")
        done = True
    finally:
        if keep and done:
            say(f"the node keeps running: stop it with `kill {process.pid}`")
        else:
            stop(process)


def end_with(driver: int) -> Callable[[], None]:
    """What a child does before it becomes a program: it asks for a SIGTERM at the end of the demo,
    however that ends. A node then stops in order."""
    prctl = ctypes.CDLL(None).prctl

    def ask() -> None:
        prctl(PR_SET_PDEATHSIG, signal.SIGTERM)
        if os.getppid() != driver:
            os._exit(1)  # It has ended already.

    return ask


def hold_interrupts() -> Callable[[], None]:
    """Delays Ctrl-C and SIGTERM until you call the result. An interrupt inside `Popen` would
    leave a child that is already running without an owner."""
    caught: list[int] = []
    handlers = {
        number: signal.signal(number, lambda number, _: caught.append(number))
        for number in (signal.SIGINT, signal.SIGTERM)
    }

    def release() -> None:
        for number, handler in handlers.items():
            signal.signal(number, handler)
        if caught:
            signal.raise_signal(caught[0])

    return release


def wait_ready(process: subprocess.Popen[str], log: Path) -> str:
    lines: queue.Queue[str] = queue.Queue()

    def listen() -> None:
        assert process.stdout is not None
        for line in process.stdout:
            lines.put(line)
        lines.put("")

    threading.Thread(target=listen, daemon=True).start()
    deadline = time.monotonic() + READY
    while (left := deadline - time.monotonic()) > 0:
        try:
            line = lines.get(timeout=left)
        except queue.Empty:
            break
        if line.startswith("ready "):
            return line.split()[1]
        if not line:
            raise DemoFailed(f"the node ended before it was ready:\n{tail(log)}")
    raise DemoFailed(f"the node was not ready after {READY} s:\n{tail(log)}")


def run_again(server: str, out: Path) -> int:
    """Runs the workflow a second time, and lists the results that it has reused."""
    say("running it again: nothing has changed, so tasks with `cache` reuse their results")
    code = run(server, out)
    for line in answer(GRAMPUS, "--server", server, "run", "show", "last").splitlines():
        if "cached from" in line:
            print(f"  {line}")
    return code


def run(server: str, out: Path, *options: str) -> int:
    """Runs the workflow, in this terminal; answers the exit code."""
    command = [GRAMPUS, "--server", server, "run", "start", HERE / "flights.py"]
    command += ["-p", f"out={out}", "--wait", *options]
    started = time.monotonic()
    release = hold_interrupts()
    process = subprocess.Popen(
        command,
        stdin=subprocess.DEVNULL,
        env=environment(),
        preexec_fn=end_with(os.getpid()),
    )
    try:
        release()
        while (code := process.poll()) is None:
            time.sleep(0.05)  # Unlike a blocking wait, this notices every signal.
    except KeyboardInterrupt as interrupt:
        # After a Ctrl-C the command says goodbye by itself: the terminal told it, too.
        if isinstance(interrupt, Terminated):
            process.send_signal(signal.SIGINT)
        with contextlib.suppress(subprocess.TimeoutExpired):
            process.wait(timeout=10)
        cancel_runs(server)
        raise
    finally:
        if process.poll() is None:
            process.kill()
            process.wait()
    say(f"the run ended after {time.monotonic() - started:.0f} s")
    return code


def cancel_runs(server: str) -> None:
    """Ends runs of a demo that was cut off: the next node would go on with them."""
    grampus = [GRAMPUS, "--server", server, "run"]
    asked = [*grampus, "list", "--workflow", "flights", "--limit", "50", "-o", "json"]
    try:
        listed = subprocess.run(
            asked, capture_output=True, env=environment(), timeout=20, check=True
        )
        for found in json.loads(listed.stdout or b"[]"):
            if found["state"] not in ("SUCCEEDED", "FAILED", "CANCELLED"):
                say(f"cancelling run {found['id']}, which was cut off")
                cancel = [*grampus, "cancel", found["id"]]
                subprocess.run(
                    cancel, capture_output=True, env=environment(), timeout=20, check=True
                )
    except (subprocess.SubprocessError, ValueError, KeyError) as error:
        say(f"runs that were cut off could not be cancelled: {error}")


def stop(process: subprocess.Popen[str]) -> None:
    """Asks the node to end and, if it does not in time, ends it."""
    if process.poll() is not None:
        return
    say("stopping the node")
    process.send_signal(signal.SIGTERM)
    try:
        process.wait(timeout=GONE)
    except subprocess.TimeoutExpired:
        say(f"it did not end in {GONE} s: killed")
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()


def show_results(out: Path, code: int) -> None:
    print()
    if code == 0:
        print(f"  Report    {(out / 'report.html').as_uri()}")
        print(f"  Pictures  {shown(out / 'pictures')}/")
    else:
        print(f"  The run did not succeed (exit code {code}). The commands below show why.")
    sys.stdout.flush()


def show_prediction(server: str) -> None:
    """Starts a service with the model that was trained, and asks it as anybody would."""
    service = [GRAMPUS, "--server", server, "service"]
    say("starting a service that serves the model")
    answer(*service, "apply", HERE / "delay.yaml", "--wait", "--timeout", f"{ANSWERS}s")
    address = json.loads(answer(*service, "show", "delay", "-o", "json"))["url"]
    grampus = shlex.join([shown(GRAMPUS), "--server", server])
    command = (
        f'curl -s -H "Authorization: Bearer $({grampus} service token delay)" \\\n'
        f"      {address}invocations -d '{json.dumps({'dataframe_records': [FLIGHT]})}'"
    )
    print("  How likely is it that the flight to Boston at 18:00 is late or cancelled?")
    print(f"    {command}")
    if shutil.which("curl") is None:
        print("  curl is not installed, but any HTTP client works.", flush=True)
    else:
        print(f"    {answer('sh', '-c', command).strip()}", flush=True)


def answer(*command: str | Path) -> str:
    """What a command prints."""
    try:
        done = subprocess.run(
            command, stdin=subprocess.DEVNULL, capture_output=True, env=environment(),
            timeout=ANSWERS + 30, text=True,
        )  # fmt: skip
    except subprocess.TimeoutExpired:
        raise DemoFailed(f"this takes too long: {shlex.join(map(str, command))}") from None
    if done.returncode:
        raise DemoFailed(f"{shlex.join(map(str, command))}\n{done.stderr.strip()}")
    return done.stdout


def show_console(server: str) -> None:
    """Prints the address of the sweep's curves in the web console, which logs one browser in."""
    command = [GRAMPUS, "--server", server, "console", "--print", "last", "--metrics"]
    with contextlib.suppress(subprocess.SubprocessError):
        made = subprocess.run(
            command, capture_output=True, env=environment(), timeout=20, check=True, text=True
        )
        print(f"  Curves    {made.stdout.strip()}", flush=True)


def wait_for_person(what: str = "the node") -> None:
    print()
    try:
        say(f"{what} runs until you press Enter or Ctrl-C")
        # A signal that arrives just before a read, or in another thread, doesn't interrupt it.
        while not select.select([sys.stdin], [], [], 0.2)[0]:
            pass
        sys.stdin.readline()
    except Terminated:
        raise
    except KeyboardInterrupt:
        print()


def farewell(out: Path, server: str | None) -> None:
    grampus = shown(GRAMPUS)
    print()
    if server is None:
        print("  The node has stopped, and nothing is left running. To start it again:")
        print(f"    {grampus} up --data {shown(out / 'node')}")
        print("  Then look around in another terminal:")
    else:
        print(f"  The node is still running at {server}. Look around:")
        grampus += f" --server {server}"
    print(f"    {grampus} console last")
    print(f"    {grampus} run show last")
    print(f"    {grampus} run metrics last --sort val_loss")
    print(f"    {grampus} run logs last train")
    print(flush=True)


def free_port() -> int:
    """A port that is free together with the two after it, which the node and its gateway take."""
    for _ in range(100):
        with socket.socket() as first, socket.socket() as second, socket.socket() as third:
            first.bind(("127.0.0.1", 0))
            port = int(first.getsockname()[1])
            with contextlib.suppress(OSError, OverflowError):
                second.bind(("127.0.0.1", port + 1))
                third.bind(("127.0.0.1", port + 2))
                return port
    raise DemoFailed("no three free ports side by side on 127.0.0.1")


def environment() -> dict[str, str]:
    """Without what was set for other servers."""
    return {
        name: value
        for name, value in os.environ.items()
        if name not in ("GRAMPUS_SERVER", "GRAMPUS_TOKEN")
    }


def tail(log: Path) -> str:
    return "\n".join(log.read_text(errors="replace").splitlines()[-15:])


def shown(path: Path) -> str:
    """As short as it can be typed here."""
    return min(str(path), os.path.relpath(path), key=len)


def say(words: str) -> None:
    print(f"demo: {words}", file=sys.stderr, flush=True)


def interrupted(_number: int, _frame: object) -> NoReturn:
    raise Terminated


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, interrupted)
    try:
        sys.exit(main())
    except DemoFailed as error:
        say(str(error))
        sys.exit(1)
    except KeyboardInterrupt:
        say("interrupted")
        sys.exit(130)
