"""Entry point of the command `grampus`: runs one command and exits with its exit code.

Rule: this module imports nothing that takes time at its top. So a Ctrl-C during the imports prints
one line instead of a traceback.
"""

from __future__ import annotations

import atexit
import gc
import io
import os
import sys

from grampus.system import garbage_collector

#: 128 + SIGINT.
INTERRUPTED = 130


def main(arguments: list[str] | None = None) -> None:
    """Runs one command and exits with its exit code. `arguments` defaults to `sys.argv[1:]`."""
    given = sys.argv[1:] if arguments is None else arguments
    garbage_collector.begin_start()
    # Python would search all modules for garbage before it exits, which takes 40 ms or more.
    atexit.register(gc.freeze)
    try:
        _open_streams()
        from grampus.cli.errors import run_guarded

        code = run_guarded(lambda: _command(given))
    except KeyboardInterrupt:
        sys.stderr.write("interrupted\n")
        code = INTERRUPTED
    sys.exit(code)


def _open_streams() -> None:
    """Opens stdin, stdout and stderr on /dev/null where the caller has closed them.

    Otherwise a file or socket that is opened later gets their descriptor, and `print` writes to it.
    Also makes both output streams escape characters that their encoding lacks."""
    for number, name in enumerate(("stdin", "stdout", "stderr")):
        if getattr(sys, name) is None:
            try:
                os.fstat(number)
            except OSError:
                opened = os.open(os.devnull, os.O_RDWR)
                if opened != number:
                    os.dup2(opened, number)
                    os.close(opened)
            mode = "r" if number == 0 else "w"
            setattr(sys, name, open(number, mode, encoding="utf-8", closefd=False))
    for stream in (sys.stdout, sys.stderr):
        if isinstance(stream, io.TextIOWrapper):
            stream.reconfigure(errors="backslashreplace")


def _command(given: list[str]) -> None:
    import typer

    from grampus.cli.app import app
    from grampus.errors import UsageError

    if any(0xDC80 <= ord(c) <= 0xDCFF for text in given for c in text):
        raise UsageError("the arguments are not UTF-8")
    command = typer.main.get_command(app)
    if "_GRAMPUS_COMPLETE" in os.environ:
        # A shell asks for completions. Typer prints them and exits.
        command.main(prog_name="grampus")
    with command.make_context("grampus", given) as context:
        command.invoke(context)


if __name__ == "__main__":
    main()
