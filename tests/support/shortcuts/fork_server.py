"""Imports Grampus once, and then forks a process of `grampus` for each request of `forks.py`.

A process gets the arguments, environment, folder and streams of its request, and `/proc` shows
them as if it had been started with them.

A forked node gets its work processes from here too, because each would import the API again.
"""

import atexit
import ctypes
import gc
import importlib
import itertools
import json
import os
import runpy
import select
import socket
import subprocess
import sys
import threading
import time
import warnings
from contextlib import suppress
from pathlib import Path
from types import SimpleNamespace

#: The first processes do all their work themselves. Preparing takes longer than it would save them,
#: unless a whole tier follows.
UNPREPARED = 0 if "PYTEST_XDIST_WORKER" in os.environ else 3
WORK_PROCESS = "grampus.ledger.runs.queries.work_process"
#: The exit code of a forked process, once its program has ended.
exit_code = None


def skip_finalization():
    """Runs as the last exit handler. Python would now free all modules, and copy the pages that
    they share with the server for that. It takes longer than most commands."""
    if isinstance(exit_code, int):
        with suppress(OSError, ValueError, AttributeError):  # Python reports that in its own way.
            for stream in (sys.stdout, sys.stderr, sys.__stdout__, sys.__stderr__):
                stream.flush()
            ctypes.CDLL(None).fflush(None)
            os._exit(exit_code)


def show_in_proc(arguments, environment):
    """Overwrites the memory that `/proc/self/cmdline` and `/proc/self/environ` show."""
    fields = Path("/proc/self/stat").read_text().rpartition(")")[2].split()
    bounds = [int(field) for field in fields[45:49]]
    variables = [f"{name}={value}" for name, value in environment.items()]
    for texts, (start, end) in ((arguments, bounds[:2]), (variables, bounds[2:])):
        data = b"\0".join(map(os.fsencode, texts))
        assert len(data) < end - start
        ctypes.memmove(start, data.ljust(end - start, b"\0"), end - start)


def become(request, streams):
    for number, stream in enumerate(streams):
        os.dup2(stream, number)
        os.close(stream)
    if request["session"]:
        os.setsid()
    if request["network"]:
        with open(request["network"]) as namespace:
            assert ctypes.CDLL(None).setns(namespace.fileno(), 0) == 0
    os.chdir(request["cwd"])
    os.umask(request["umask"])
    os.environ.clear()
    show_in_proc(request["args"], request["env"])
    os.environ.update(request["env"])
    time.tzset()
    if request["args"][1] == "-m":
        sys.path.insert(0, request["cwd"])
        sys.argv = ["grampus", *request["args"][3:]]
    else:
        sys.argv = request["args"][1:]


def prepare():
    gc.disable()
    runpy.run_path(str(Path(__file__).with_name("fork_preparation.py")))["prepare"]()
    gc.freeze()
    gc.enable()


def ask_for_work_processes(asking):
    """The node's own child is only a stand-in, which lives exactly as long as the fork."""

    def start(args, env, stdin, stdout, start_new_session):
        request = {"args": args, "env": env, "cwd": os.getcwd(), "umask": 0o077}
        request |= {"session": start_new_session, "network": ""}
        ours, theirs = socket.socketpair()
        with ours, theirs:
            socket.send_fds(asking, [json.dumps(request).encode()], [stdin, 2, theirs.fileno()])
            return subprocess.Popen(
                ["cat"], env=env, stdin=ours, stdout=stdout, start_new_session=start_new_session
            )

    if processes := sys.modules.get(f"{WORK_PROCESS}.processes"):
        processes.subprocess = SimpleNamespace(**vars(subprocess) | {"Popen": start})


def fork_work_process(asked, control):
    data, streams, *_ = socket.recv_fds(asked, 1 << 17, 3)
    if os.fork():
        for each in streams:
            os.close(each)
        return
    try:
        control.close()
        request, (stdin, stderr, stand_in) = json.loads(data), streams
        become(request, [stdin, os.open(os.devnull, os.O_WRONLY), stderr])
        sys.argv = request["args"][3:]
        threading.Thread(target=lambda: os.read(stand_in, 1) or os._exit(1), daemon=True).start()
        importlib.import_module(f"{WORK_PROCESS}.main").main()
    except BaseException:
        sys.excepthook(*sys.exc_info())
    finally:
        os._exit(0)


def next_request(control, asked):
    while asked in select.select([control, asked], [], [])[0]:
        fork_work_process(asked, control)
        with suppress(ChildProcessError):
            while os.waitpid(-1, os.WNOHANG)[0]:
                pass
    return socket.recv_fds(control, 1 << 17, 3)[:2]


def serve(control, asked):
    """Returns in each forked process. The server itself exits when the tests close `control`."""
    control.send(b"ready")
    for count in itertools.count():
        data, streams = next_request(control, asked)
        if not data:
            os._exit(0)
        if count == UNPREPARED:
            prepare()
        ready, is_ready = os.pipe()
        if between := os.fork():
            os.waitpid(between, 0)
            for each in (is_ready, *streams):
                os.close(each)
            control.send(os.read(ready, 20) or b"0")
            os.close(ready)
            continue
        # The process in between exits, so that the tests adopt the new one.
        if os.fork():
            os._exit(0)
        control.close()
        asked.close()
        os.close(ready)
        become(json.loads(data), streams)
        os.write(is_ready, b"%d" % os.getpid())
        os.close(is_ready)
        return


if __name__ == "__main__":
    gc.disable()
    atexit.register(skip_finalization)
    from grampus.cli.main import main

    for module in sys.argv[2].split():
        try:
            importlib.import_module(module)
        except ModuleNotFoundError as error:
            if error.name != "grampus_raft":  # `server start --help` works without it.
                raise
    witness = runpy.run_path(str(Path(__file__).parents[2] / "witnesses/commands.py"))
    witness["record_commands"](os.environ["WITNESSED"])
    shortcuts = runpy.run_path(str(Path(__file__).with_name("fork_shortcuts.py")))
    asking, asked = socket.socketpair(type=socket.SOCK_SEQPACKET)
    gc.freeze()
    gc.enable()
    with warnings.catch_warnings():
        # Python warns if a process with threads forks.
        warnings.simplefilter("error")
        serve(socket.socket(fileno=int(sys.argv[1])), asked)
    shortcuts["apply"]()
    ask_for_work_processes(asking)
    try:
        if sys.argv[0] == "grampus":
            main()
        else:
            runpy.run_path(sys.argv[0], run_name="__main__")
    except SystemExit as end:
        exit_code = end.code or 0
        raise
