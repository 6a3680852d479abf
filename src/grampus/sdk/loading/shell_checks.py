"""Finds mistakes in shell commands and scripts that the shell itself does not report.

Such a command runs and may even succeed, but does something else than its author means. So the
mistakes are reported when the workflow is checked. There is no I/O here.
"""

from __future__ import annotations

import codecs
import re
from collections.abc import Iterable

from grampus.domain.scalars.lookalikes import lookalike
from grampus.domain.templates.shell_quoting import ShellText, UnquotableError
from grampus.system.text_files import encoding_of

#: Matches escaped characters, quoted parts and comments.
_PROSE = re.compile(r"""\\.|'[^']*'|"(?:\\.|[^"\\])*"|(?<!\S)#[^\n]*""", re.DOTALL)
#: Matches spaces that do not separate words, typographic quotes that begin a word, and typographic
#: dashes before an option.
_TYPOGRAPHIC = re.compile(
    "[\u00a0\u2002-\u200d\u202f\u2060\u3000\ufeff]|(?<![^\\s=])(?:[\u201c\u201e\u2018]|[\u2010-\u2014](?=\\w))"
)
#: Programs that replace variables in a text by themselves.
_READS_VARIABLES = re.compile(r"\b(?:\w*sh|eval|envsubst|find|parallel|su|sudo|trap|xargs)\b")
_ENDINGS = (".sh", ".bash", ".ksh", ".zsh", ".dash")
_SHEBANG = re.compile(rb"#!.*\b(ba|da|k|z)?sh\b")


def typographic_character(command: str) -> str | None:
    """Returns a description of the first character that looks like a quote, a space or a hyphen,
    but is an ordinary letter for the shell; None without any. Ignores quoted text, comments and
    commands with a here-document."""
    if "<<" in command:
        return None
    found = _TYPOGRAPHIC.search(_PROSE.sub("''", command))
    return lookalike(found[0]) if found else None


def unclosed_heredoc(command: str) -> str:
    """Returns the end word of a here-document that is missing in `command`, or "". Such a document
    extends to the end of the command."""
    text = ShellText()
    text.feed(f"{command}\n")
    return text.awaited


def literal_variable(command: str, names: Iterable[str]) -> str | None:
    """Returns the first of these variables that stands within single quotes everywhere in
    `command`, where the shell does not replace it; None without any."""
    if "'" not in command or _READS_VARIABLES.search(command):
        return None
    for name in names:
        found = list(re.finditer(rf"\$(?:{name}\b|\{{{name}\}})", command))
        if found and all(_is_in_single_quotes(command[: each.start()]) for each in found):
            return name
    return None


def _is_in_single_quotes(before: str) -> bool:
    text = ShellText()
    text.feed(before)
    try:
        return text.insert() == "single"
    except UnquotableError:
        return False


def script_fault(word: str, data: bytes, command: str) -> str | None:
    """Returns what is wrong with a script, or None. `word` is the path by which `command` names it,
    `data` its content."""
    text = data.removeprefix(codecs.BOM_UTF8)
    convert = f"convert it with sed -i 's/\\r$//' '{word}'"
    if not word.endswith(_ENDINGS) and not _SHEBANG.match(text):
        is_cut = data.startswith(b"#!") and data.partition(b"\n")[0].endswith(b"\r")
        if is_cut and _is_started(word, command):
            return f"has a Windows line ending after the name of its interpreter: {convert}"
        return None
    if text != data:
        return "begins with a byte-order mark, which shells read as a command: save it without one"
    if (encoding := encoding_of(data)) != "utf-8":
        return f"is {encoding[:6].upper()}, which shells do not read: save it as UTF-8"
    if b"\r\n" in data or data.endswith(b"\r") or (b"\r" in data and b"\n" not in data):
        why = "which shells add to the last word of a line (`cd data\\r`)"
        return f"has Windows line endings, {why}: {convert}"
    return None


def _is_started(word: str, command: str) -> bool:
    """Returns True if `command` runs the file directly, and not as an argument as in `python
    word`."""
    return re.search(rf"(?:\A|[;&|(\n])\s*{re.escape(word)}(?![^\s;&|)])", command) is not None
