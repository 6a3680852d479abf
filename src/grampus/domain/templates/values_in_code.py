"""Checks values that a shell command hands to another program as a part of its code.

Quoting protects a value only from the task's own shell. In `bash -c 'echo {{ params.name }}'`, a
second shell reads it without those quotes. Such a value may pass if it is plain data where it
stands, and is refused if it has the syntax of code. In between, it would be split or read as a
name. That is refused too.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping
from functools import lru_cache
from typing import Any, Literal, NamedTuple

from grampus.domain.templates.code_arguments import PROGRAM_NAME, Code, find_code
from grampus.domain.templates.marks import is_template
from grampus.domain.templates.references import TemplateError
from grampus.domain.templates.shell_commands import (
    EXPANDED,
    PLACEHOLDER,
    ShellCommands,
    placeholder,
    value_of,
)
from grampus.domain.templates.template import render_placeholders

ADVICE = "pass it in `env:` or as an argument, and let that code read it from there"
_CURES = f"{ADVICE}. If you mean it as code, write `| raw`"
#: Characters that mean nothing to a shell that runs a script. `#` begins a comment only as a word.
_PLAIN = r"[A-Za-z0-9_@%+=:,./^-]|[^\x00-\x9f]|(?<=\w)[#!]"
_WORD = re.compile(rf"(?:{_PLAIN})*")
_WORDS = re.compile(rf"(?:{_PLAIN}|[ *?~\[\]])*")
_SQL_CLIENTS = ("psql", "mysql", "mariadb", "sqlite3", "duckdb", "trino")
_SQL_STATEMENT = re.compile(r"\s*(?:select|insert|update|delete|with)\b[^;]*;?\s*", re.IGNORECASE)
_NUMBERS = re.compile(r"-?[\d.]+(?:e[-+]?\d+)?(?:(?:, ?|-)\d+)*|true|false")
_CONSTANTS = ("True", "False", "None", "null", "NULL")
#: Code that may hand one of its strings to a shell, or run it.
_RUNS_TEXT = re.compile(r"system|popen|subprocess|exec|eval|program|spawn|[`|]", re.IGNORECASE)
_COMPARISON = re.compile(r"[=<>]\s*\Z")
_STRINGS = re.compile(r"""'(?:\\.|[^'\\])*'|"(?:\\.|[^"\\])*["]""", re.DOTALL)
_VARIABLE = re.compile(EXPANDED + r"(?:(\w+)|\{(\w+)\})")
_INSERTION = re.compile(r"\{\{(?:(?!\{\{|\}\}|\|\s*raw\b).)*\}\}", re.DOTALL)
#: How many programs deep a value is followed.
_MAX_DEPTH = 4

Verdict = Literal["data", "doubt", "code"]


class Use(NamedTuple):
    program: str
    value: str
    verdict: Verdict


def check_values(command: str, scope: Mapping[str, Any]) -> list[str]:
    """Describes the doubtful values of a command. Raises TemplateError if one would run."""
    if not _names_program(command):
        return []
    warnings = []
    text = render_placeholders(command, scope).replace("\r\n", "\n")
    for use in _uses_in(ShellCommands(text), 0):
        if use.verdict == "code":
            raise TemplateError(f"{use.program} would read {_shown(use.value)} as code: {ADVICE}")
        if use.verdict == "doubt":
            warnings.append(f"{use.program} gets {_shown(use.value)} as part of its code: {_CURES}")
    return list(dict.fromkeys(warnings))


def find_receiver(command: str) -> str | None:
    """Returns the first program whose code has a value of this template, whatever that will be."""
    if not _names_program(command):
        return None
    parsed = ShellCommands(_INSERTION.sub(placeholder("x"), command))
    return next((use.program for use in _uses_in(parsed, 0)), None)


def _shown(value: str) -> str:
    """A long value is not cut, because a part of a secret would not be masked."""
    return f"the value {value!r}" if len(value) <= 100 else f"a value of {len(value):,} characters"


@lru_cache(maxsize=2048)
def _names_program(command: str) -> bool:
    return is_template(command) and PROGRAM_NAME.search(command) is not None


def _uses_in(parsed: ShellCommands, depth: int) -> Iterator[Use]:
    assigned: dict[str, str] = {}
    for command in parsed.commands:
        for code in find_code(command):
            text = _expand(code.text, assigned)
            if "\0" in text:
                code = code._replace(text=text)
                yield from _in_shell(code, depth) if code.is_shell else _in_other_language(code)
        for word in command.words:
            name, _, value = word.partition("=")
            if "\0" in value:
                assigned[name] = value


def _expand(text: str, assigned: dict[str, str]) -> str:
    """Follows values through variables, as in `QUERY=…; psql -c "$QUERY"`."""
    return _VARIABLE.sub(lambda m: assigned.get(m[1] or m[2], m[0]), text).replace(EXPANDED, "$")


def _in_shell(code: Code, depth: int) -> Iterator[Use]:
    parsed = ShellCommands(code.text)
    for found in PLACEHOLDER.finditer(code.text):
        value, quote = value_of(found), parsed.quotes.get(found.start())
        verdict: Verdict
        if found[0] == code.text.strip():
            verdict = "data"  # The author means it to be a command.
        elif quote:
            verdict = "code" if set(value) & set("'" if quote == "'" else '"$`\\') else "data"
        else:
            verdict = "data" if _WORD.fullmatch(value) else _doubt_if(_WORDS.fullmatch(value))
        yield Use(code.program, value, verdict)
    if depth < _MAX_DEPTH:
        yield from _uses_in(parsed, depth + 1)


def _in_other_language(code: Code) -> Iterator[Use]:
    is_sql = code.program in _SQL_CLIENTS and _SQL_STATEMENT.fullmatch(code.text)
    quotes = {
        found.start(): string[0][0]
        for string in _STRINGS.finditer(code.text)
        for found in PLACEHOLDER.finditer(code.text, *string.span())
    }
    for found in PLACEHOLDER.finditer(code.text):
        value, at = value_of(found), found.start()
        verdict: Verdict
        if found[0] == code.text.strip():
            verdict = "data"
        elif code.program == "sed":
            is_plain = set(value).isdisjoint({*"&\\;\n", *set(code.text[:2]) & set("/,:@%|#!")})
            verdict = "data" if is_plain else _doubt_if(not set(value) & set(";\n"))
        elif at in quotes and is_sql and not set(value) & {quotes[at], "\\"}:
            verdict = "data"
        elif at in quotes:
            is_plain = bool(_WORDS.fullmatch(value)) or _is_plain_string(code, value, quotes[at])
            verdict = "data" if is_plain else _doubt_if(quotes[at] not in value)
        elif _NUMBERS.fullmatch(value) or value in _CONSTANTS or _is_json(value):
            verdict = "data"
        elif re.fullmatch(r"[\w.]*", value):  # A table is fine, but `id = id` matches every row.
            verdict = "doubt" if _COMPARISON.search(code.text[max(at - 20, 0) : at]) else "data"
        else:
            verdict = _doubt_if(_WORD.fullmatch(value.replace(", ", ",")))
        yield Use(code.program, value, verdict)


def _is_plain_string(code: Code, value: str, quote: str) -> bool:
    """Some languages run what is in a string, such as "#{…}" or the argument of `system`."""
    if _RUNS_TEXT.search(PLACEHOLDER.sub("", code.text)):
        return False
    is_literal = code.program in _SQL_CLIENTS or code.program.startswith("python")
    interpolates = re.search(r"\b[fF]r?['\"]", code.text) if is_literal else quote == '"'
    return set(value).isdisjoint(quote + "\\\n" + ("${" if interpolates else ""))


def _doubt_if(may_be_data: object) -> Verdict:
    return "doubt" if may_be_data else "code"


def _is_json(value: str) -> bool:
    try:
        json.loads(value)
    except (ValueError, RecursionError):
        return False
    return True
