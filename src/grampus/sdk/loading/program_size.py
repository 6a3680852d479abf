"""Checks the size of a Python file before Python parses it, which takes hundreds of bytes of
memory for each token."""

from __future__ import annotations

import re
from itertools import islice

from grampus.domain.validation.size import TASKS_LIMIT

#: Limits of a Python file that declares workflows, as numbers of `(`, of `,` and of `_TOKEN`.
_CALLS_LIMIT, _COMMAS_LIMIT, _TOKENS_LIMIT = 100_000, 500_000, 500_000
PROGRAM_LIMITS = (
    f"{TASKS_LIMIT} tasks, {_CALLS_LIMIT} parentheses, {_COMMAS_LIMIT} commas,"
    f" {_TOKENS_LIMIT} names, values and operators"
)
#: Matches a name, number, text, comment, operator or opening bracket.
#: Before Python 3.11.5, a possessive group matches wrongly unless it ends with `|(?!)`.
_TOKEN = re.compile(
    rb"""
    [0-9][\w.]*+ | [\w\x80-\xff]++ | \#[^\n]*+
    | (?P<long>"{3}|'{3}) (?:[^"'\\]++ | \\. | (?!(?P=long))["']|(?!))*+ (?P=long)?
    | "(?:[^"\\\n]++|\\.|(?!))*+"? | '(?:[^'\\\n]++|\\.|(?!))*+'?
    | [^\s,:)\]}]
    """,
    re.VERBOSE | re.DOTALL,
)


def is_huge_program(source: bytes) -> bool:
    """Returns True if Python would need hundreds of megabytes to parse a file."""
    if source.count(b"(") >= _CALLS_LIMIT or source.count(b",") >= _COMMAS_LIMIT:
        return True
    if len(source) < _TOKENS_LIMIT:
        return False
    return any(islice(_TOKEN.finditer(source), _TOKENS_LIMIT - 1, None))
