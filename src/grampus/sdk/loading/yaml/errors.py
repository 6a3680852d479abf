"""Explains why a file is not valid YAML, and what to type instead.

The messages of the parser describe its own state. Each check below recognizes one mistake by the
characters around the position where the parser stopped. If none does, the parser's message is
shown.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Any, NamedTuple

import yaml

from grampus.domain.scalars.lookalikes import lookalike
from grampus.errors import Problem

_TEXT = "put quotes around a string"
#: Matches lines that other programs leave behind: marks of a merge conflict, and of code in
#: Markdown.
_LEFT = re.compile(r"([<>])\1{6}( |\Z)|```")
_VALUE = re.compile(r"[\s-]*[\w.-]+:\s+(\S.*)")
_NO_SPACE = re.compile(r"[\s-]*([\w.-]+:)(?=[^ \t\n])")
_BREAK = re.compile("\r\n|[\r\n\x85\u2028\u2029]")


def lines_of(text: str) -> list[str]:
    """Returns the lines as the parser counts them, which ends one at more than a line feed."""
    return _BREAK.split(text)


class ParserStop(NamedTuple):
    """Position at which the parser stopped, with the reason. Lines and columns count from 0."""

    lines: list[str]
    line: int
    column: int
    #: Line and column at which the value begins that the parser was reading.
    since: int
    since_column: int
    #: The message of the parser.
    words: str
    #: The scalar before the position, if there is one.
    before: Any

    @property
    def here(self) -> str:
        """Returns the rest of the line from the position on."""
        return self.lines[self.line][self.column :]


#: Returns the message for one kind of mistake, with its line if that is not where the parser
#: stopped. Returns None for all other mistakes.
Check = Callable[[ParserStop], str | tuple[str, int] | None]


def explain_error(text: str, file: str, error: yaml.MarkedYAMLError, loader: Any) -> Problem:
    """Returns the problem that `error` of the parser stands for. `loader`: the class that
    parses."""
    mark = error.problem_mark or error.context_mark
    words = ", ".join(part for part in (error.context, error.problem) if part)
    if mark is None:
        return Problem(f"no valid YAML: {words}", file)
    since = error.context_mark or mark
    # At the end of the text, the parser may count one more line.
    lines = [*lines_of(text), ""]
    before = _scalar_before(text, (mark.line, mark.column), loader)
    stop = ParserStop(lines, mark.line, mark.column, since.line, since.column, words, before)
    found = next(filter(None, (check(stop) for check in _CHECKS)), words)
    message, line = found if isinstance(found, tuple) else (found, mark.line)
    last = len(lines_of(text.rstrip("\n")))
    return Problem(f"no valid YAML: {message}", file, min(line + 1, last))


def unreadable(text: str, file: str, error: yaml.YAMLError) -> Problem:
    """Returns the problem of an error without a position, such as a character that YAML forbids."""
    if isinstance(error, yaml.reader.ReaderError) and error.position < len(text):
        line = text.count("\n", 0, error.position) + 1
        character = f"U+{ord(text[error.position]):04X}"
        return Problem(f"no valid YAML: remove the control character {character}", file, line)
    return Problem(f"no valid YAML: {' '.join(str(error).split())}", file)


def quotes_for(what: str, text: str = "") -> str:
    """Returns the advice to put quotes around a text with `what`. It shows `text` with quotes,
    unless that is long."""
    if not text or len(text) > 60 or ("'" in text and '"' in text):
        return f"{_TEXT} {what}"
    quote = "'" if '"' in text or "\\" in text else '"'
    return f"{_TEXT} {what}: {quote}{text}{quote}"


def _scalar_before(text: str, place: tuple[int, int], loader: Any) -> Any:
    """Returns the last scalar that begins before a line and column, or None."""
    found = None
    try:
        for token in yaml.scan(text, Loader=loader):
            if token.start_mark and (token.start_mark.line, token.start_mark.column) >= place:
                break
            if isinstance(token, yaml.ScalarToken):
                found = token
    except yaml.YAMLError:
        pass  # The scanner stops with the same error as the parser.
    return found


def _left_over(stop: ParserStop) -> tuple[str, int] | None:
    for number, line in enumerate(stop.lines):
        if _LEFT.match(line):
            what = "Markdown" if line.startswith("`") else "a merge conflict"
            return f"remove this line: it is a mark of {what}", number
    return None


def _template(stop: ParserStop) -> str | None:
    line = stop.lines[stop.line]
    for mark, end in (("{{", "}}"), ("{%", "%}")):
        at = line.find(mark)
        if 0 <= at <= stop.column and not re.search(r"""[:,-]\s+["'][^"']*\Z""", line[:at]):
            return quotes_for(f"with {mark} {end}")
    return None


def _bracket(stop: ParserStop) -> str | None:
    """Recognizes `shell: [ -f x ] && y`, which YAML reads as a list with more text after it."""
    line = stop.lines[stop.line]
    found = _VALUE.match(line[: stop.column])
    if found is None or found[1][0] not in "[{":
        return None
    opened, closed = found[1][0], "]" if found[1][0] == "[" else "}"
    if found[1].count(opened) != found[1].count(closed):
        return None
    return quotes_for(f"that begins with `{opened}`", line[found.start(1) :].strip())


def _first_character(stop: ParserStop) -> str | None:
    """Recognizes characters that have a special meaning at the beginning of a value."""
    here, words = stop.here, stop.words
    if "start any token" in words:
        if here.startswith("\t"):
            blank = not stop.lines[stop.line][: stop.column].strip()
            place = "indented with" if blank else "written with"
            return f"the line is {place} a tab: use spaces"
    elif any(word in words for word in ("scanning an a", "scanning a block", "scanning a dir")):
        if stop.since != stop.line:
            return None
        here = stop.lines[stop.line][stop.since_column :]
    elif "undefined alias" not in words and "entries are" not in words and "keys are" not in words:
        return None
    first = "a backtick" if here[:1] == "`" else f"`{here[:1]}`"
    flow = re.search(r"[{\[]", stop.lines[stop.line][: stop.column])
    text = "" if flow else here.strip()
    return quotes_for(f"that begins with {first}", text)


def _quote(stop: ParserStop) -> str | tuple[str, int] | None:
    words, before = stop.words, stop.before
    if "quoted scalar" in words or "double-quoted" in words:
        if "end of stream" in words or "document separator" in words:
            return "the quote that opens on this line is never closed", stop.since
        if "escape" in words:
            return "a backslash begins an escape in double quotes: use single ones, or write \\\\"
    if before is None or not before.style or before.style in "|>" or "expected" not in words:
        return None
    if before.end_mark.line != stop.line or stop.here.startswith(":"):
        return None
    if before.start_mark.line < stop.line:
        text = f"the quote that opens on this line is not closed until line {stop.line + 1}"
        return f"{text}: is a quote missing between them?", before.start_mark.line
    whole = stop.lines[stop.line][before.start_mark.column :].strip()
    if before.style == "'" and whole.count("'") % 2:
        return "a quote within single quotes ends them: write it twice, or use double quotes"
    return quotes_for("as a whole, not around a part of it", whole)


def _colon(stop: ParserStop) -> str | tuple[str, int] | None:
    before = stop.before
    if before is None or before.style or "apping values are not" not in stop.words:
        return None
    start = before.start_mark
    if start.line == stop.line:
        whole = stop.lines[stop.line][start.column :].strip()
        return f"{quotes_for('with a colon and a space', whole)}, or write it below `|`"
    if found := _no_space(stop.lines[start.line]):
        return found, start.line
    return f"the line is indented deeper than line {start.line + 1}, so it continues the text there"


def _no_space(line: str) -> str | None:
    found = _NO_SPACE.match(line)
    if found is None:
        return None
    odd = lookalike(line[found.end() : found.end() + 1])
    return f"after `{found[1]}` comes {odd}" if odd else f"a space is missing after `{found[1]}`"


def _key(stop: ParserStop) -> tuple[str, int] | None:
    """Recognizes a line of text between fields."""
    if "expected ':'" not in stop.words:
        return None
    line = stop.lines[stop.since]
    text = "the line is not a field: write `|` before multi-line text, and indent the text"
    return _no_space(line) or text, stop.since


def _flow(stop: ParserStop) -> str | tuple[str, int] | None:
    found = re.search(r"',' or '(.)'", stop.words)
    if found is None:
        return None
    if stop.since == stop.line and stop.here.startswith(":"):
        return f"{quotes_for('with a colon and a space')}; or a comma is missing"
    opened = "{" if found[1] == "}" else "["
    text = f"after the `{opened}` of this line a comma is missing, or the `{found[1]}` at its end"
    return text, stop.since


def _indentation(stop: ParserStop) -> str | None:
    line = stop.lines[stop.line]
    if "block" not in stop.words or line[: stop.column].strip():
        return None
    if stop.here.startswith("\t"):
        return "the line is indented with a tab: use spaces"
    if odd := lookalike(line[: stop.column + 1]):
        return f"the line is indented with {odd}"
    if stop.here.startswith("- "):
        return "an item of a list is between fields: indent it below the field that it belongs to"
    return (
        f"the line is indented by {stop.column} spaces, unlike any line above: the fields of one "
        "object begin in the same column"
    )


_CHECKS: tuple[Check, ...] = (
    _left_over,
    _template,
    _bracket,
    _first_character,
    _quote,
    _colon,
    _key,
    _flow,
    _indentation,
)
