"""The CLI reference: the help of every command."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Any

import typer

from grampus.cli.app import app
from grampus.cli.manual import manual_folder
from grampus.cli.names import ALIASES

#: The options that nearly every command has. Only the top-level help shows them.
_COMMON = re.compile(r"^  (?:--server URL|--ca FILE|-h, --help).*\n?(?: {6,}.*\n?)*", re.MULTILINE)
_TOKEN = re.compile(r"^  --token-file FILE +File with the API.*\n?(?: {6,}.*\n?)*", re.MULTILINE)


def lines() -> Iterator[str]:
    yield "# CLI reference\n"
    yield "This page lists the `--help` of every command. Commands that talk to a server also take"
    yield "`--server`, `--token-file` and `--ca`. For exit codes and JSON output, see"
    yield "[Using the command line](../running/cli.md).\n"
    yield "`delete` and `remove` are interchangeable, and these aliases work too:\n"
    for group, aliases in ALIASES.items():
        prefix = f"grampus {group}".strip()
        yield from (f"- `{prefix} {old}` for `{prefix} {new}`" for old, new in aliases.items())
    yield from _command(typer.main.get_command(app), ["grampus"], None)


def _command(command: Any, words: list[str], parent: Any) -> Iterator[str]:
    context = command.context_class(
        command, info_name=words[-1], parent=parent, terminal_width=100, **command.context_settings
    )
    text = command.get_help(context).replace(str(manual_folder()), "…/grampus/manual/docs")
    if parent is not None:
        text = _TOKEN.sub("", _COMMON.sub("", text + "\n"))
        text = re.sub(r"\nOptions:\n(?!  )", "", text)
    yield f"\n{'#' * max(2, len(words))} {' '.join(words)}\n```text\n{text.strip()}\n```"
    for name, child in getattr(command, "commands", {}).items():
        if not child.hidden:
            yield from _command(child, [*words, name], context)
