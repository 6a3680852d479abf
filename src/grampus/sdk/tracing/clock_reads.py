"""Warns about a scheduled workflow whose function reads the clock. The function runs only when it
is applied, so every run would get that day."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator

from grampus.errors import Problem

_CLOCK = re.compile(r"(\w+\.)*(date|datetime|Timestamp|pendulum|arrow)\.(today|now|utcnow)")


def clock_notes(source: str, file: str, first_line: int) -> Iterator[Problem]:
    """`source` is the text of the workflow function, which begins in `first_line`."""
    if not _CLOCK.search(source):
        return
    try:
        tree = ast.parse(f"if 1:\n{source}" if source[0].isspace() else f"\n{source}")
    except SyntaxError:
        return
    for node in ast.walk(tree):
        if isinstance(node, ast.Call) and _CLOCK.fullmatch(name := ast.unparse(node.func)):
            text = (
                f"{name}() runs once, when you apply the workflow, so every run gets the same"
                ' value. For the day of each run, add a param: day: date = "{{ tick.date }}"'
            )
            yield Problem(text, file, first_line + node.lineno - 2)
