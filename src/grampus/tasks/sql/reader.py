"""Splits SQL text into tokens by the rules of its dialect: code, quotes, comments and parameters.

Anything unknown is code, and reaches the database unchanged. `dialect` is SQLAlchemy's name:
sqlite, postgresql, mysql, mariadb, mssql, oracle, ...
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from functools import lru_cache
from typing import Literal, NamedTuple

#: Dialects with the syntax of PostgreSQL, and of MySQL.
POSTGRESQL = frozenset({"postgresql", "cockroachdb", "redshift", "duckdb"})
MYSQL = frozenset({"mysql", "mariadb"})
#: Dialects in which comments may contain other comments.
_NESTED = frozenset({*POSTGRESQL, "mssql"})

#: `colon` is an escaped one, `\:`. `end` is the end of a statement.
Kind = Literal["code", "quoted", "comment", "param", "colon", "end"]

#: Patterns of quoted parts. They end at the same quote, which is doubled within them, or at the end
#: of the text.
#: Before Python 3.11.5, a possessive group matches wrongly unless it ends with `|(?!)`.
_SINGLE = r"'[^']*+(?:''[^']*+|(?!))*+(?:'|\Z)"
_DOUBLE = r'"[^"]*+(?:""[^"]*+|(?!))*+(?:"|\Z)'
_BACKTICK = r"`[^`]*+(?:``[^`]*+|(?!))*+(?:`|\Z)"
_BRACKET = r"\[[^\]]*+(?:\]\][^\]]*+|(?!))*+(?:\]|\Z)"
_SINGLE_ESCAPED = r"'[^'\\]*+(?:(?:''|\\.)[^'\\]*+|(?!))*+(?:'|\\?\Z)"
_DOUBLE_ESCAPED = r'"[^"\\]*+(?:(?:""|\\.)[^"\\]*+|(?!))*+(?:"|\\?\Z)'
_DOLLAR = r"(?<![\w$])(?P<tag>\$(?:[^\W\d]\w*)?\$).*?(?:(?P=tag)|\Z)"
#: The quotes of Oracle with a delimiter of choice, such as q'[it's]'.
_CHOSEN = "|".join(
    rf"(?<=[qQ])'{re.escape(left)}.*?(?:{re.escape(right)}'|\Z)"
    for left, right in ("[]", "{}", "()", "<>", "!!", "||", "##", "~~", "^^")
)
#: A parameter, `:name`. After a value, a colon is something else: `t[lo:hi]`, `doc:name`.
_PARAM = r"(?<![\w)\]\"'`$:]):(?P<name>[^\W\d]\w*)"
#: Lines that end a batch in the command-line programs of these databases.
_BATCH = {"mssql": r"(?im:^GO(?:[ \t]+\d+)?[ \t]*\r?$)", "oracle": r"(?m:^/[ \t]*\r?$)"}
_BLOCK_MARK = re.compile(r"/\*|\*/")


class Token(NamedTuple):
    """The part of a text from `start` to `stop`."""

    kind: Kind
    start: int
    stop: int


def read(text: str, dialect: str, at: int = 0, end: str = ";") -> Iterator[Token]:
    """Yields the tokens of `text` from `at` on, without gaps. `end`: the delimiter of
    statements."""
    match = _pattern(dialect, end).match
    while found := match(text, at):
        kind: Kind = found.lastgroup  # type: ignore[assignment]
        stop = found.end()
        if kind == "comment" and dialect in _NESTED and text.startswith("/*", at):
            stop = _comment_end(text, at)
        yield Token(kind, at, stop)
        at = stop


@lru_cache(maxsize=32)
def _pattern(dialect: str, end: str) -> re.Pattern[str]:
    comments = [r"/\*.*?(?:\*/|\Z)"]
    if dialect in MYSQL:
        # In MySQL, `5--1` is 6, and the content of `/*! ... */` is executed.
        comments += [r"--(?=[\s\x00-\x1f]|\Z)[^\n]*", r"\#[^\n]*"]
        quotes = [_SINGLE_ESCAPED, _DOUBLE_ESCAPED, _BACKTICK, r"/\*M?!.*?(?:\*/|\Z)"]
    else:
        comments.append(r"--[^\n]*")
        quotes = [_SINGLE, _DOUBLE]
    if dialect in POSTGRESQL:
        quotes = [rf"(?<=\b[eE]){_SINGLE_ESCAPED}", *quotes, _DOLLAR]
    elif dialect == "oracle":
        quotes = [_CHOSEN, *quotes]
    elif dialect in ("sqlite", "mssql"):
        quotes.append(_BRACKET)
    if dialect not in {*MYSQL, *POSTGRESQL, "mssql", "oracle"}:
        quotes.append(_BACKTICK)
    ends, stops = re.escape(end), re.escape(end[0])
    if dialect in _BATCH:
        ends, stops = f"{ends}|{_BATCH[dialect]}", rf"{stops}\n"
    kinds = {
        "end": ends,
        "quoted": "|".join(quotes),
        "comment": "|".join(comments),
        "param": _PARAM,
        "colon": r"\\:",
        "code": rf"(?:[^'\"`:\\/\#$\[\-{stops}]++|(?!{ends})(?:-(?!-)|/(?!\*))|(?!))++|.",
    }
    parts = (f"(?P<{kind}>{pattern})" for kind, pattern in kinds.items())
    return re.compile("|".join(parts), re.DOTALL)


def _comment_end(text: str, at: int) -> int:
    """Returns where a comment ends that may contain other comments."""
    depth = 0
    while mark := _BLOCK_MARK.search(text, at):
        at = mark.end()
        depth += 1 if mark[0] == "/*" else -1
        if depth == 0:
            return at
    return len(text)
