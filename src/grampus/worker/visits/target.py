"""Finds the main process of an attempt, and the variables for a command beside it."""

from __future__ import annotations

import hashlib
import os
import shlex
from contextlib import suppress
from pathlib import Path

from grampus.domain.templates.marks import is_template
from grampus.tasks.launch import plan
from grampus.tasks.own_temporary import TEMPORARY, temporary_variables
from grampus.tasks.reports.rendered_env import read_shown
from grampus.tasks.startup.own_layer import LAYER, layer_variables
from grampus.tasks.tracking import mlflow_launch
from grampus.worker.process.process_tree import MARK, children, descendants
from grampus.worker.staging.staged_attempt import StagedAttempt

#: With these, a command would write the attempt's result or read a descriptor that it lacks.
#: The last ones would lead it to the tmux server of the worker's own terminal.
_ONLY_FOR_ATTEMPT = (
    "GRAMPUS_OUTPUT",
    "GRAMPUS_SPEC",
    "GRAMPUS_SECRETS",
    mlflow_launch.SECRETS_VARIABLE,
    "TMUX",
    "TMUX_PANE",
)
#: A longer `TMPDIR` would leave no room for the name of a socket.
_MAX_TMPDIR, _MAX_TMUX_FOLDER = 50, 80
#: This program runs a task with `mlflow` as its child.
_RELAY = mlflow_launch.__name__.encode()


def find_main_process(staged: StagedAttempt) -> int:
    """Raises OSError if it doesn't exist yet, or has ended."""
    found = children(staged.shim)[:1]
    if staged.dependencies is not None and staged.dependencies.has_image:
        below = descendants(staged.shim)
        wrappers = [pid for pid in below if Path(f"/proc/{pid}/comm").read_bytes() == b"bwrap\n"]
        found = [pid for each in wrappers for pid in children(each) if pid not in wrappers]
    if found and _RELAY in Path(f"/proc/{found[0]}/cmdline").read_bytes().split(b"\0"):
        found = children(found[0])
    if not found:
        raise ProcessLookupError
    return found[0]


def read_variables(staged: StagedAttempt, pid: int, term: str) -> list[bytes]:
    """Returns NAME=VALUE for each variable. `/proc` lacks those that the runner or a fork server
    has set, and all of them if the process has changed its title."""
    given = {} if staged.process is None else staged.process.env
    entries = os.fsdecode(Path(f"/proc/{pid}/environ").read_bytes()).split("\0")
    shown = list(map(os.fsdecode, read_shown(pid)))
    entries += shown
    env = given | dict(each.split("=", 1) for each in entries if each.find("=") > 0)
    env |= {name: text for name, text in given.items() if name.startswith("GRAMPUS_")}
    if staged.temporary and "TMUX_TMPDIR" not in env:
        env[TEMPORARY] = _find_temporary(staged.temporary, pid)
        env |= temporary_variables(env, [each.partition("=")[0] for each in shown])
    if staged.invocation is not None and staged.process and staged.process.spec is not None:
        declared = plan(staged.invocation.spec).task.env
        env |= {name: text for name, text in declared.items() if not is_template(text)}
    if LAYER in env:
        env |= layer_variables(env)
    if "PATH" in env:
        # tmux starts login shells, whose start-up files may put another Python first.
        restore = f"PATH={shlex.quote(env['PATH'])}:$PATH; unset PROMPT_COMMAND"
        env.setdefault("PROMPT_COMMAND", f"if shopt -q login_shell; then {restore}; fi")
    if term:
        prompt = staged.stem.partition("/")[2].rpartition(".")[0]
        env |= {"TERM": term, "PS1": f"{prompt}$ ", "HISTFILE": ""}
    return [os.fsencode(f"{n}={text}") for n, text in env.items() if n not in _ONLY_FOR_ATTEMPT]


def _find_temporary(given: str, pid: int) -> str:
    """A shared process keeps its folders open, and uses the newest one."""
    parent, held = os.path.dirname(given), []
    for link in Path(f"/proc/{pid}/fd").iterdir():
        with suppress(OSError, ValueError):
            if (opened := link.readlink()).parent.name == os.path.basename(parent):
                held.append(int(opened.name))
    return f"{parent}/{max(held)}" if held else given


def tmux_folder(staged: StagedAttempt, env: list[bytes]) -> str:
    """Returns a folder for tmux in an attempt that has no temporary one. Attempts may share their
    `/tmp`, so the name is one that other accounts can't guess."""
    variables = dict(os.fsdecode(each).split("=", 1) for each in env)
    base = variables.get("TMPDIR", "")
    if not base.startswith("/") or len(os.fsencode(base)) > _MAX_TMPDIR:
        base = "/tmp"
    name = hashlib.sha256(os.fsencode(f"{variables.get(MARK)} {staged.stem}")).hexdigest()
    return f"{base}/grampus-tmux-{name[:16]}"


def tmux_variables(folder: str) -> list[bytes]:
    """tmux resolves links in `TMUX_TMPDIR`, but takes the socket in `TMUX` as it is."""
    variables = [f"TMUX_TMPDIR={folder}"]
    if len(os.fsencode(os.path.realpath(folder))) > _MAX_TMUX_FOLDER:
        variables.append(f"TMUX={folder}/tmux-{os.geteuid()}/default,0,0")
    return [os.fsencode(each) for each in variables]


def is_forked_warm(staged: StagedAttempt) -> bool:
    """Returns True if the shim's PID namespace lies within that of a fork server. Such an attempt
    already has all capabilities in its own user namespace."""
    return _namespace_depth(staged.shim) - _namespace_depth(os.getpid()) > 1


def _namespace_depth(pid: int) -> int:
    status = Path(f"/proc/{pid}/status").read_bytes()
    return len(status.partition(b"\nNSpid:")[2].partition(b"\n")[0].split())
