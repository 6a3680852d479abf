"""Arguments that several commands for keys and events share."""

from __future__ import annotations

from typing import Annotated

import typer

from grampus.errors import UsageError

#: The settings of a command whose last argument is a `Command`.
RUNS_COMMAND = {"ignore_unknown_options": True, "allow_interspersed_args": False}
Command = Annotated[
    list[str] | None, typer.Argument(metavar="COMMAND", help="Command with its arguments.")
]
ReconnectTimeout = Annotated[
    str,
    typer.Option(metavar="TIME", help="Fail after this time without a server, or `never`."),
]


def command_after(argument: str, words: list[str] | None) -> list[str] | None:
    """Returns the command without a leading `--`. Raises UsageError for a misplaced option."""
    if words and words[0] == "--":
        return words[1:]
    if words and words[0].startswith("-"):
        raise UsageError(
            f"{words[0]} comes after {argument}, where COMMAND begins: put options before NAME"
        )
    return words


def reconnect_seconds(text: str) -> float | None:
    return None if text == "never" else seconds_of("--reconnect-timeout", text)


def seconds_of(option: str, text: str) -> float:
    """Reads the duration of an option. Raises UsageError."""
    from grampus.config import read_duration

    try:
        return read_duration(text) / 1000
    except ValueError as error:
        raise UsageError(f"{option} {text}: {error}") from None
