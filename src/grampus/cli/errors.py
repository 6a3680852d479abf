"""Converts every error into a message on stderr and an exit code.

0 success · 1 the run failed · 2 wrong usage or invalid input · 3 no server reachable · 4 refused or
conflict · 5 cancelled · 6 not found · 70 a bug in Grampus · 130 interrupted.

The message of a `GrampusError` says what to do next. Any other exception is a bug: it gets two
lines, and its traceback goes to a file in the state folder, and to the terminal only with
GRAMPUS_DEBUG=1.
"""

from __future__ import annotations

import errno
import os
import re
import sys
import traceback
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import typer

from grampus.cli.names import ALIASES
from grampus.cli.output import discard_output, note, paint
from grampus.errors import GrampusError, InvalidInput, NoQuorum, NotFound, Problem
from grampus.system import user_folders

REFUSED = 4
BUG = 70
INTERRUPTED = 130
#: Errors of a full or broken disk: not a bug.
DISK_ERRORS = frozenset({errno.ENOSPC, errno.EDQUOT, errno.EIO})
#: Errors of missing permissions: not a bug.
PERMISSION_ERRORS = frozenset({errno.EACCES, errno.EPERM, errno.EROFS})
#: Messages of servers about a name that does not exist, without a hint.
_NO_SUCH = re.compile(
    "there is no (backfill|connection|hook|model|note|run|schedule|secret|service|worker|workflow)"
    r" (?:of )?(?!yet$)\S+"
)
_NO_TASK = re.compile(r"run (\S+) has no task \S+")
_STRAY_PARAM = re.compile(r"unexpected extra argument\S* \(\w+=")


def run_guarded(call: Callable[[], object]) -> int:
    """Runs `call`, prints any error on stderr, and returns the exit code."""
    try:
        call()
        # Buffered output that cannot be written must fail here, not when the interpreter exits.
        sys.stdout.flush()
    except typer.Exit as left:
        return left.exit_code
    except typer.Abort:
        note("interrupted")
        return INTERRUPTED
    except GrampusError as error:
        return report(error)
    except KeyboardInterrupt as error:
        note("interrupted")
        _print_notes(error)
        return INTERRUPTED
    except BrokenPipeError:
        # The reader of a pipe, such as `head`, has closed it. That is not an error.
        discard_output(sys.stdout)
        return 0
    except Exception as error:
        return _report_other(error)
    return 0


def _report_other(error: Exception) -> int:
    # Before 3.11.4, Python wraps an exception that is raised in `except*` into a group.
    while isinstance(error, ExceptionGroup) and len(error.exceptions) == 1:
        error = error.exceptions[0]
    if isinstance(error, GrampusError):
        return report(error)
    # A usage error of typer. Its class differs between versions, but all have this method.
    if hasattr(error, "format_message"):
        return _report_usage(error)
    if isinstance(error, OSError) and error.errno in DISK_ERRORS:
        note(
            f"{_error_label()} {error.filename or 'the output'} cannot be written: {error.strerror}"
        )
        # The buffered rest would fail again when the interpreter exits.
        discard_output(sys.stdout)
        return REFUSED
    if isinstance(error, OSError) and error.errno in PERMISSION_ERRORS and error.filename:
        note(f"{_error_label()} {error.filename} cannot be accessed by this user: {error.strerror}")
        return REFUSED
    return _report_bug(error)


def _error_label() -> str:
    return paint("error:", "FAILED", sys.stderr)


def report(error: GrampusError) -> int:
    """Prints the error, with all its problems, and returns its exit code."""
    if isinstance(error, InvalidInput):
        for problem in error.problems:
            note(f"{_error_label()} {_without_http(problem)}")
        if len(error.problems) > 1:
            note(f"{error.count} errors")
        _print_notes(error)
    else:
        note(f"{_error_label()} {error}")
    if isinstance(error, NoQuorum):
        note("  to see which servers are missing: grampus cluster status")
    if isinstance(error, NotFound) and (command := find_list(str(error))):
        note(f"  to list them: {command}")
    if os.environ.get("GRAMPUS_DEBUG") == "1":
        traceback.print_exception(error)
    return error.exit_code


def _print_notes(error: BaseException) -> None:
    for text in getattr(error, "__notes__", ()):
        note(text)


def find_list(message: str) -> str | None:
    """Returns the command that lists what could have been named instead of what `message` does not
    find; None if there is none, or if the message says already what to do."""
    if found := _NO_TASK.fullmatch(message):
        return f"grampus run show {found[1]}"
    found = _NO_SUCH.fullmatch(message)
    return None if found is None else f"grampus {ALIASES[''].get(found[1], found[1])} list"


def _without_http(problem: Problem) -> Problem:
    """Returns the problem without the part of an HTTP request to which the field belongs, because a
    user of the command line sees neither path nor query."""
    if problem.field is None:
        return problem
    return replace(problem, field=problem.field.removeprefix("path.").removeprefix("query."))


def _report_usage(error: Exception) -> int:
    message = str(error.format_message())  # type: ignore[attr-defined]
    # Versions of typer that convert values with pydantic keep its prefix.
    message = message.replace(": Value error, ", ": ", 1)
    context = getattr(error, "ctx", None)
    if type(error).__name__ == "NoArgsIsHelpError":
        # A command group without a command: the message is its help.
        note(message)
    else:
        note(f"{_error_label()} {message[:1].lower()}{message[1:]}")
        _print_notes(error)
        if context is not None:
            if hasattr(error, "possibilities"):
                note(f"  allowed: {', '.join(_visible_options(context.command))}")
            elif message.startswith("No such command"):
                note(f"  allowed: {', '.join(_visible_commands(context))}")
            takes_params = any("--param" in each.opts for each in context.command.params)
            if takes_params and _STRAY_PARAM.search(message):
                note("  to pass params, write -p before each: -p KEY=VALUE")
            elif "unexpected extra argument" in message:
                note(f"  its options are: {', '.join(_visible_options(context.command))}")
            note(f"see: {context.command_path} --help")
    return 2


def _visible_options(command: Any) -> list[str]:
    options = (each for each in command.params if each.param_type_name == "option")
    return sorted({"--help", *(max(each.opts, key=len) for each in options if not each.hidden)})


def _visible_commands(context: Any) -> list[str]:
    commands = context.command.commands
    # At the top, none is hidden, and looking one up would import it.
    return sorted(name for name in commands if not (context.parent and commands[name].hidden))


def _report_bug(error: Exception) -> int:
    lines = traceback.format_exception(error)
    note(f"{_error_label()} a bug in Grampus: {type(error).__name__}: {error}")
    try:
        note(f"please report it, with the traceback in {_save_traceback(lines)}")
    except (OSError, ValueError) as failed:
        note(f"the traceback could not be kept ({failed}); GRAMPUS_DEBUG=1 prints it")
    if os.environ.get("GRAMPUS_DEBUG") == "1":
        sys.stderr.write("".join(lines))
    return BUG


def _save_traceback(lines: list[str]) -> Path:
    """Writes the traceback to a file that only its owner can read, because it may contain secrets.
    Returns the path."""
    folder = user_folders.state_folder_from_env(os.environ) / "crashes"
    folder.mkdir(parents=True, exist_ok=True, mode=0o700)
    path = folder / f"{os.getpid()}.txt"
    path.unlink(missing_ok=True)
    handle = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
    with os.fdopen(handle, "w", encoding="utf-8", errors="backslashreplace") as file:
        # The command line is left out, because the value of an option may be a secret.
        file.write(f"pid {os.getpid()}\n")
        file.writelines(lines)
    return path
