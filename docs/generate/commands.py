"""The CLI reference: the help of every command, without what it shares with others."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator
from typing import Any

import typer

from grampus.cli.app import app
from grampus.cli.manual import manual_folder
from grampus.cli.names import ALIASES

_INTRODUCTION = """# CLI reference

This page has the `--help` of every command. Commands that talk to a server also take
`--server`, `--token-file` and `--ca`. For exit codes and JSON output, see
[Using the command line](../running/cli.md).

Arguments that several commands of a group share are described at the top of that group. These
options appear only in the first line of each command that has them:

| Option | Meaning |
|---|---|
| `-o json` | Print JSON. The long form is `--output`, and the default is `text` |
| `--yes` | Do not ask for confirmation |
| `--timeout TIME` | Stop waiting after this time, in seconds or as `10m` or `1h30m`, and exit \
with 130. The work continues. By default, there is no limit |

`delete` and `remove` are interchangeable, and these aliases work too:
"""
#: The options of that table as the help has them, and how a command's first line shows them.
_IN_USAGE = {
    "-o, --output <text|json> Output format. [default: text]": "[-o json]",
    "--yes Do not ask for confirmation.": "[--yes]",
    "--timeout TIME Stop waiting after this time, in seconds or as 10m or 1h30m, and exit with 130."
    " The work continues (default: no limit).": "[--timeout TIME]",
}
#: The options that nearly every command has. Only the top-level help shows them.
_COMMON = ("--server URL", "--ca FILE", "-h, --help", "--token-file FILE File with the API")
#: An option with a longer description refers to the first command that has it.
_MAX_REPEATED_WORDS = 14
#: A titled list of arguments, options or commands, and one item with its continuation lines.
_SECTION = re.compile(r"\n\n(\S.*):((?:\n  .*)+)")
_ITEM = re.compile(r"\n  \S.*(?:\n   .*)*")


def lines() -> Iterator[str]:
    yield _INTRODUCTION
    for group, aliases in ALIASES.items():
        prefix = f"grampus {group}".strip()
        yield from (f"- `{prefix} {old}` for `{prefix} {new}`" for old, new in aliases.items())
    root = _context(typer.main.get_command(app), "grampus", None)
    text = root.get_help().replace(str(manual_folder()), "…/grampus/manual/docs")
    yield f"\n## grampus\n```text\n{text.removeprefix('Usage: ')}\n```"
    first_uses: dict[str, str] = {}
    for child in _children(root):
        yield from _entries(child, set(), first_uses)


def _context(command: Any, name: str, parent: Any) -> Any:
    settings = command.context_settings
    return command.context_class(
        command, info_name=name, parent=parent, terminal_width=100, **settings
    )


def _children(context: Any) -> list[Any]:
    commands = getattr(context.command, "commands", {})
    return [_context(each, name, context) for name, each in commands.items() if not each.hidden]


def _entries(context: Any, shared: set[str], first_uses: dict[str, str]) -> Iterator[str]:
    """`shared` has the arguments that the entry of the command's group has described."""
    path, children = context.command_path, _children(context)
    yield f"\n{'#' * len(path.split())} {path}"
    text = _help(context, shared, first_uses)
    if not children:
        yield f"```text\n{text}\n```"
        return
    yield from _group(path, text)
    counts = Counter(each for child in children for each in _arguments(child))
    by_name = {each.split()[0]: each for each, _ in reversed(counts.most_common())}
    shared = {each for each in by_name.values() if counts[each] > 2}
    if shared:
        yield "\nShared arguments:\n"
        yield from ("- `{}`: {}".format(*each.split(" ", 1)) for each in sorted(shared))
    for child in children:
        yield from _entries(child, shared, first_uses)


def _group(path: str, text: str) -> Iterator[str]:
    """Yields the help of a group, with links in place of its lists of commands."""
    summary, *rest = _SECTION.sub("", text).split("\n\n")[1:]
    yield f"\n{_flat(summary)}\n"
    for title, items in _SECTION.findall(text):
        names = [item.split()[0] for item in _ITEM.findall(items)]
        links = ", ".join(f"[`{name}`](#{path.replace(' ', '-')}-{name})" for name in names)
        yield f"{title}: {links}" if title == "Commands" else f"- {title}: {links}"
    if rest:
        yield "```text\n{}\n```".format("\n\n".join(rest))


def _arguments(context: Any) -> list[str]:
    sections = dict(_SECTION.findall(context.get_help()))
    return [_flat(item) for item in _ITEM.findall(sections.get("Arguments", ""))]


def _help(context: Any, shared: set[str], first_uses: dict[str, str]) -> str:
    path, in_usage = context.command_path, []

    def shorten_item(found: re.Match[str]) -> str:
        item = _flat(found[0])
        if item in _IN_USAGE:
            in_usage.append(_IN_USAGE[item])
        if item in _IN_USAGE or item in shared or item.startswith(_COMMON):
            return ""
        name = re.match(r"\n  -.*?\s{2,}", found[0])
        is_long = name and len(found[0][name.end() :].split()) > _MAX_REPEATED_WORDS
        if name and is_long and (first := first_uses.setdefault(item, path)) != path:
            return f"{name[0]}As in `{first}`."
        return found[0]

    def shorten_section(found: re.Match[str]) -> str:
        items = _ITEM.sub(shorten_item, found[2])
        return f"\n\n{found[1]}:{items}" if items else ""

    text = _SECTION.sub(shorten_section, context.get_help().strip())
    if any(title != "Arguments" for title, _ in _SECTION.findall(text)):
        in_usage.insert(0, "[OPTIONS]")
    return text.removeprefix("Usage: ").replace(" [OPTIONS]", " ".join(["", *in_usage]), 1)


def _flat(text: str) -> str:
    return " ".join(text.split())
