"""Runs `shell` tasks by `/bin/sh -c`, or by the program that their first line names
(`#!/bin/bash`).

A command that a shell can take as an argument starts directly. The others need the runner: Linux
limits an argument to 128 KiB, and other programs than shells need a file. The file is in the folder
of the attempt, or it has no name and the program inherits its descriptor.
"""

from __future__ import annotations

import json
import os
import signal
import textwrap
from collections.abc import Mapping
from typing import Any, NamedTuple, NoReturn

from grampus.domain.shebang import find_interpreter
from grampus.domain.templates.references import WARN
from grampus.domain.templates.shell_quoting import ShellText
from grampus.domain.templates.template import render
from grampus.domain.templates.values_in_code import check_values
from grampus.domain.workflow import Shell
from grampus.system.portable import BINARY, copy_descriptor
from grampus.tasks.failure import TaskFailure
from grampus.tasks.reports.run_warnings import warn
from grampus.tasks.values.carried_files import UNPACKED

#: Size limit of one argument or variable, in bytes (MAX_ARG_STRLEN without the final NUL).
ARGUMENT_LIMIT = 128 * 1024 - 1
#: The lowest descriptor for a script, because scripts often use low ones themselves.
_MIN_DESCRIPTOR = 100
#: Variable of the runner with the words that it puts before the command, as JSON.
WRAPPER = "GRAMPUS_WRAPPER"
#: The name of a command that is run as a file in the attempt's folder.
SCRIPT_FILE = ".script"


class PreparedCommand(NamedTuple):
    """The arguments that run a command."""

    argv: list[str]
    #: Descriptor that the process has to inherit under the same number, or None.
    script: int | None


def argv(command: str) -> list[str] | None:
    """Returns the arguments that run `command` without a file, or None if it needs one."""
    command = _with_unix_line_ends(command)
    found = find_interpreter(command)
    if len(os.fsencode(command)) > ARGUMENT_LIMIT or (found is not None and not found.is_shell):
        return None
    if "BASH_SOURCE" in command:  # This variable is only set for a script in a file.
        return None
    # A single dash would end the options of the shell, and `-c` has to follow.
    words = [] if found is None else [word for word in found.argv if word not in ("-", "--")]
    words = words or ["/bin/sh"]
    # Many scripts run `cd "$(dirname "$0")"`. Without a slash in `$0` they stay where they start.
    return [*words, "-c", command, os.path.basename(words[0]) if found is None else found.name]


def prepare_command(command: str, folder: str, own: str | None = None) -> PreparedCommand:
    """Returns the arguments that run `command`, and writes a file for it if necessary.

    `folder`: the working directory of the command. A file without a name is created there, because
        Python imports modules from the folder of its script.
    `own`: a folder that is deleted with the attempt, if there is one. The file gets a name there,
        which node and `multiprocessing` need. Raises OSError."""
    plain = argv(command)
    if plain is not None:
        return PreparedCommand(plain, None)
    command, found = _with_unix_line_ends(command), find_interpreter(command)
    if found is not None and not found.is_shell:
        # A multi-line string in a Python file begins with a line end, and is often indented.
        command = textwrap.dedent(command).lstrip()
    program = found.argv if found else ("/bin/sh",)
    path = own and _named_file(os.fsencode(command), own)
    if path is not None:
        return PreparedCommand([*program, path], None)
    script = _unnamed_file(os.fsencode(command), folder)
    return PreparedCommand([*program, f"/proc/self/fd/{script}"], script)


def _with_unix_line_ends(command: str) -> str:
    """Returns `command` without the carriage returns of Windows, which shells do not understand.
    Those in quotes stay."""
    return ShellText().feed(command) if "\r\n" in command else command


def _named_file(data: bytes, folder: str) -> str | None:
    """Writes a script to `folder`, and returns its path, or None when that fails."""
    path = os.path.join(os.path.abspath(folder), SCRIPT_FILE)
    try:
        fd = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL | BINARY, 0o700)
    except OSError:
        return None
    with open(fd, "wb") as file:
        file.write(data)
    return path


def _unnamed_file(data: bytes, folder: str) -> int:
    """Returns the descriptor of a file without a name that contains `data`."""
    try:
        fd = os.open(folder, os.O_RDWR | os.O_TMPFILE | os.O_CLOEXEC, 0o600)
    except OSError:
        # Some file systems do not support O_TMPFILE.
        from grampus.system.syscalls import memfd_create  # It imports ctypes, which takes 5 ms.

        fd = memfd_create("script")
    with open(fd, "wb") as file:
        file.write(data)
        file.flush()
        return copy_descriptor(fd, _MIN_DESCRIPTOR)


def check_variables(env: Mapping[str, str]) -> None:
    """Raises TaskFailure if a variable is too long to start any program with it."""
    for name, text in env.items():
        size = len(name) + 1 + len(text.encode("utf-8", "surrogateescape"))
        if size > ARGUMENT_LIMIT:
            raise TaskFailure(
                f"env.{name} has {size:,} bytes with its name, and Linux allows "
                f"{ARGUMENT_LIMIT:,}: write the value to a file, and pass its path"
            )


def render_command(template: str, scope: Mapping[str, Any]) -> str:
    """Returns a command with its values. Raises TemplateError, also if one would become code."""
    command = render(template, scope, quote=True)
    for text in check_values(template, scope):
        scope.get(WARN, warn)(text)
    return command


def run(action: Shell, scope: Mapping[str, Any], own: str | None) -> NoReturn:
    """Replaces this process by the command, and does not return.

    `own`: a folder that is deleted with the attempt, if there is one. Raises TemplateError,
    TaskFailure and OSError."""
    command = render_command(action.command, scope)
    if UNPACKED:
        from grampus.tasks.results.returned_paths import record_received_files

        record_received_files()
    os.environ.pop("GRAMPUS_SPEC", None)
    wrapper = json.loads(os.environ.pop(WRAPPER, "[]"))
    check_variables(os.environ)
    argv, script = prepare_command(command, ".", own)
    argv = [*wrapper, *argv]
    if script is not None:
        os.set_inheritable(script, True)
    # Python ignores these signals, and a program inherits that. Then `yes | head` would never end.
    for number in (signal.SIGPIPE, signal.SIGXFSZ):
        signal.signal(number, signal.SIG_DFL)
    try:
        os.execv(argv[0], argv)
    except OSError as error:
        raise TaskFailure(
            f"cannot start {argv[0]!r}, which the first line names: {error.strerror}"
        ) from None
