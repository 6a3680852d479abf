"""Reads secrets: from a terminal without showing what is typed, and otherwise from stdin.

Rule: a secret is never an argument, because other users see those in `ps`, and the shell stores
them.
"""

from __future__ import annotations

import os
import select
import sys
import time
from collections.abc import Sequence

from grampus.cli.output import note
from grampus.errors import InvalidInput, Problem, UsageError
from grampus.system.text_files import to_text

AS_ARGUMENT = (
    "a secret is never an argument, because other users can see arguments and your shell saves"
    " them: leave it out, and the command prompts for it or reads stdin"
)
#: How long to wait for answers on stdin, in seconds: for those that are needed, for one that may be
#: missing, and for further lines after a complete one. Other programs often leave stdin open.
NEEDED_WAIT_S, OFFERED_WAIT_S, NEXT_LINE_WAIT_S = 20.0, 5.0, 2.0
#: Maximum size of all answers on stdin, in bytes.
MAX_ANSWERS = 1 << 20


def read_secret(prompt: str) -> str:
    """Returns a secret with any number of lines on stdin, or one line from a terminal."""
    if sys.stdin.isatty():
        return _ask(prompt)
    data = sys.stdin.buffer.read()
    if not data:
        raise UsageError("stdin is empty: write `< FILE` at the end, or run it on a terminal")
    value = decode_secret(data)
    filled = [line for line in value.split("\n") if line.strip()]
    if len(filled) == 1:
        # Empty lines around a token come from copying it, and would make it wrong.
        value = filled[0].rstrip("\r")
    if "\n" not in value and value != value.strip():
        note("the secret begins or ends with a space, which is stored with it")
    return value


def read_lines(prompts: Sequence[str]) -> list[str]:
    """Returns an answer to each prompt. On stdin each is a line; lines at the end may be
    missing."""
    if not prompts:
        return []
    if sys.stdin and sys.stdin.isatty():
        return [_ask(prompt) for prompt in prompts]
    data = _read_answers(NEEDED_WAIT_S)
    if data is None:
        raise UsageError(
            f"stdin stayed open for {NEEDED_WAIT_S:.0f} s without a line ({prompts[0]}), and"
            " nothing was stored: write `< FILE` at the end, or run it on a terminal"
        )
    return _split_answers(data, prompts)


def read_offered_line(what: str, prompt: str = "") -> str:
    """Returns the line on stdin, or "" if there is none. On a terminal it asks only if there is a
    `prompt`."""
    if sys.stdin and sys.stdin.isatty():
        return prompt and _ask(prompt)
    data = _read_answers(OFFERED_WAIT_S)
    if data is None:
        note(
            f"no {what} came on stdin within {OFFERED_WAIT_S:.0f} s, so none is stored. To skip the"
            " wait, use --no-password; if a slow program prints it, write it to a file first"
        )
    return _split_answers(data or b"", [prompt or f"the {what}"])[0]


def _read_answers(wait_s: float) -> bytes | None:
    """Returns what is on stdin, or None if it stays open and empty for `wait_s` seconds."""
    if sys.stdin is None:
        return b""
    try:
        descriptor = sys.stdin.fileno()
        select.select([descriptor], [], [], 0)
    except (OSError, ValueError):
        # It is a stream in memory, or the system cannot wait for it.
        return sys.stdin.buffer.read(MAX_ANSWERS) if sys.stdin.readable() else b""
    data, end = b"", time.monotonic() + wait_s
    while len(data) <= MAX_ANSWERS:
        left = max(0.0, end - time.monotonic())
        wait = min(left, NEXT_LINE_WAIT_S) if data.endswith(b"\n") else left
        if not select.select([descriptor], [], [], wait)[0]:
            if data and not data.endswith(b"\n"):
                raise UsageError("stdin stays open in the middle of a line, and nothing was stored")
            return data or None
        if not (part := os.read(descriptor, 65536)):
            return data
        data += part
    raise UsageError(f"stdin has more than {MAX_ANSWERS} bytes: is it the right file?")


def _split_answers(data: bytes, prompts: Sequence[str]) -> list[str]:
    text = decode_secret(data).rstrip("\r\n")
    lines = [line.removesuffix("\r") for line in text.split("\n")]
    if len(lines) > len(prompts):
        raise UsageError(
            f"stdin has {len(lines)} lines, and {len(prompts)} can be used: {'; '.join(prompts)}"
        )
    return lines + [""] * (len(prompts) - len(lines))


def decode_secret(data: bytes) -> str:
    """Returns the text of a file with a secret. Raises InvalidInput, without the text.

    `echo` and editors end a line with a line break, which is not part of a password, so it is
    removed from a single line. Several lines stay as they are, because a private key needs its last
    line break. A byte order mark is removed."""
    try:
        text = to_text(data)
    except UnicodeDecodeError:
        text = None
    # Random bytes with a zero at their beginning often pass for UTF-16.
    if text is None or b"\0" in data[:2]:
        cause = "stdin is not UTF-8: for binary data, store the output of `base64 -w0 FILE`"
        raise InvalidInput([Problem(cause)])
    line = text.removesuffix("\n").removesuffix("\r")
    return text if "\n" in line else line


def _ask(prompt: str) -> str:
    from getpass import getpass

    try:
        return getpass(f"{prompt}: ", stream=sys.stderr)
    except EOFError:
        note("")  # Ends the line of the prompt.
        raise UsageError("nothing was entered, and nothing was changed") from None
