"""Makes `subprocess` fork `grampus` from a process that has imported it already.

Importing takes a server two seconds of processor time, and the tests start about a thousand. The
forked process is a real child of the test: it has its own ID, signals, streams and exit code. It
runs its exit handlers, but not the destructors of objects that are still alive.

Only `python -m grampus.cli.main` and the scripts in `_SCRIPTS` are forked. With another
interpreter, a wrapper other than `ip netns exec`, a terminal, or variables that change how Python
starts, the program starts from scratch. So does every program with `pytest --no-forks`.
"""

import ctypes
import inspect
import json
import os
import re
import socket
import subprocess
import sys
import threading
from pathlib import Path

COMMAND = [sys.executable, "-m", "grampus.cli.main"]
#: Scripts that patch Grampus and then call its `main`. Their patches work after the import.
_SCRIPTS = [
    str(Path(__file__).parents[2] / f"acceptance/{name}.py")
    for name in (
        "aged buggy forged hanging_disk hurried next_grampus/__main__ rewired short_log"
        " slow_office without_rust wrong_machine"
    ).split()
]
_CLI = "grampus.cli.app grampus.config grampus.cli.output grampus.sdk.client"
_API = "grampus.api.app grampus.api.http.listener"
_RECOVERY = f"{_CLI} grampus.cli.commands.recovery"
_PUBLISHING = (
    f"{_CLI} grampus.sdk.deploying.deploy grampus.sdk.publishing.publish"
    " grampus.sdk.tracing.frozen_values.watching grampus.sdk.changes.shared_state"
    " grampus.sdk.tracing.recorder grampus.sdk.tracing.rewriting.rewrite"
    " grampus.sdk.dynamic.suggestion"
)
#: What is imported in advance, by the first arguments. A node gets only what it would import.
_MODULES = {
    "up": f"{_CLI} {_API} grampus.processes.up",
    "server start": f"{_CLI} {_API} grampus.processes.server_main",
    "worker start": f"{_CLI} grampus.processes.worker",
    **dict.fromkeys(("cluster restore", "cluster recover"), _RECOVERY),
    **dict.fromkeys(("workflow", "deploy", "run start", "service apply", "submit"), _PUBLISHING),
    "": _CLI,
}
_READ_AT_START = re.compile(r"PYTHON(?!DONTWRITEBYTECODE)|LD_|LC_|LANG$")
#: Bytes for the arguments and for the environment of a forked process.
_ARGUMENTS_ROOM, _VARIABLES_ROOM = 2_000, 30_000
_PR_SET_CHILD_SUBREAPER = 36

# The one private name that this relies on. It has these arguments since Python 3.11.
_execute = subprocess.Popen._execute_child
_SIGNATURE = inspect.signature(_execute)
_SPECIAL = ("executable", "preexec_fn", "pass_fds", "shell", "gid", "gids", "uid")


def start_variables(environment):
    return {name: text for name, text in environment.items() if text and _READ_AT_START.match(name)}


def _split_network(args):
    """Returns the file of the network namespace that a command enters, or "", and the rest."""
    if args[:3] == ["ip", "netns", "exec"]:
        return f"/run/netns/{args[3]}", args[4:]
    return "", args


def _can_be_forked(args):
    return args[:3] == COMMAND or any(args[:2] == [sys.executable, each] for each in _SCRIPTS)


def _kind_of(args):
    """Returns the key of `_MODULES`. A script may have one argument of its own."""
    starts = [3] if args[:3] == COMMAND else [2, 3]
    commands = [" ".join(args[start:]) for start in starts]
    return next(kind for kind in _MODULES if any(each.startswith(kind) for each in commands))


class Forks:
    """The fork servers of one process of pytest. Each starts when it is first needed."""

    def __init__(self):
        self._environment = dict(os.environ)
        self._servers = {}
        self._lock = threading.RLock()

    def install(self):
        def execute(process, *arguments):
            given = _SIGNATURE.bind(process, *arguments).arguments
            if not self._fork(process, given):
                _execute(process, *arguments)

        subprocess.Popen._execute_child = execute

    def close(self):
        subprocess.Popen._execute_child = _execute
        for process, control in self._servers.values():
            control.close()
            process.kill()
            process.communicate()

    def _fork(self, process, given):
        """Returns False if this program has to start from scratch."""
        args = given["args"]
        if not isinstance(args, list | tuple):
            return False
        network, args = _split_network(list(args))
        if not _can_be_forked(args):
            return False
        args = [os.fsdecode(each) for each in args]
        wanted = os.environ if given["env"] is None else given["env"]
        env = {name: os.fsdecode(value) for name, value in wanted.items()}
        ends = given["p2cread"], given["c2pwrite"], given["errwrite"]
        streams = [number if end == -1 else end for number, end in enumerate(ends)]
        if (
            any(given[name] for name in _SPECIAL)
            or (given["umask"], given["process_group"]) != (-1, -1)
            or start_variables(env) != start_variables(self._environment)
            or any(map(os.isatty, streams))
            or len(json.dumps(args)) > _ARGUMENTS_ROOM
            or len(json.dumps(env)) > _VARIABLES_ROOM
        ):
            return False
        umask = re.search(r"Umask:\s*(\d+)", Path("/proc/self/status").read_text())[1]
        request = {
            "args": args,
            "env": env,
            "network": network,
            "cwd": os.path.abspath(given["cwd"] or "."),
            "session": given["start_new_session"],
            "umask": int(umask, 8),
        }
        process.pid = self._ask(_MODULES[_kind_of(args)], request, streams)
        process._child_created = True
        names = ("p2cread", "p2cwrite", "c2pread", "c2pwrite", "errread", "errwrite")
        process._close_pipe_fds(*(given[name] for name in names))
        return True

    def _ask(self, modules, request, streams):
        """Returns the ID of a new child of this process."""
        prctl = ctypes.CDLL(None).prctl
        with self._lock:
            if modules not in self._servers:
                self._servers[modules] = self._start(modules)
            server, control = self._servers[modules]
            prctl(_PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
            try:
                socket.send_fds(control, [json.dumps(request).encode()], streams)
                pid = int(control.recv(20) or 0)
            finally:
                prctl(_PR_SET_CHILD_SUBREAPER, 0, 0, 0, 0)
        assert pid, f"the fork server has failed, with exit code {server.poll()}"
        return pid

    def _start(self, modules):
        ours, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
        script = Path(__file__).with_name("fork_server.py")
        with theirs:
            server = subprocess.Popen(
                [
                    sys.executable,
                    "-P",
                    script,
                    str(theirs.fileno()),
                    modules,
                    " " * _ARGUMENTS_ROOM,
                ],
                env=self._environment | {"ROOM": " " * _VARIABLES_ROOM},
                pass_fds=[theirs.fileno()],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=subprocess.PIPE,
            )
        ours.settimeout(120)
        assert ours.recv(20), server.communicate()[1].decode()
        return server, ours
