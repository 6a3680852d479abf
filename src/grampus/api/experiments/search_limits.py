"""Refuses a search that would hold up the others, before it waits for its turn.

One process answers all of a server's MLflow requests. What else is wrong with a search is left to
MLflow.
"""

from __future__ import annotations

import json
import re
from contextlib import suppress
from typing import Any
from urllib.parse import parse_qs

from grampus.errors import UsageError

#: Each comparison and each sort key may join a table, and SQLite joins at most 64.
MAX_TERMS = 60
#: Enough for the 3,300 IDs in `run_id IN (…)` that MLflow's parser can read.
MAX_LENGTH, MAX_UNQUOTED = 128_000, 12_000
MAX_EXPERIMENTS = 10_000
MAX_SEARCH_BYTES = 1024 * 1024
_QUOTED = re.compile(r"""'(?:\\'|[^'])*'|"(?:\\"|[^"])*"|`[^`]*`""")
_COMPARISON = re.compile(r"[<>=!]+|(?<![\w.])(?:i?like|in|is)(?![\w.])", re.IGNORECASE)


def check_search(query: str, body: bytes) -> None:
    """Raises UsageError."""
    if len(body) > MAX_SEARCH_BYTES:
        raise UsageError(f"a search can have at most {MAX_SEARCH_BYTES:,} bytes")
    _check_fields(parse_qs(query))
    _check_fields(_fields_of(body))


def _fields_of(body: bytes) -> dict[str, Any]:
    fields = None
    with suppress(ValueError, RecursionError):
        fields = json.loads(body)
        if isinstance(fields, str):  # Old clients encode twice, and MLflow accepts that.
            fields = json.loads(fields)
    return fields if isinstance(fields, dict) else {}


def _check_fields(fields: dict[str, Any]) -> None:
    if len(_values(fields, "experiment_ids", "experimentIds")) > MAX_EXPERIMENTS:
        raise UsageError(f"a search can name at most {MAX_EXPERIMENTS:,} experiments")
    filters = [each for each in _values(fields, "filter") if isinstance(each, str)]
    keys = _values(fields, "order_by", "orderBy", "datasets")
    texts = [*filters, *(each for each in keys[:MAX_TERMS] if isinstance(each, str))]
    if sum(map(len, texts)) > MAX_LENGTH or len(_unquoted(texts)) > MAX_UNQUOTED:
        raise UsageError(
            f"the search is too long: its filter and sort keys can have {MAX_LENGTH:,} characters,"
            f" {MAX_UNQUOTED:,} of them outside quotes. Split it into several searches"
        )
    if (terms := len(_COMPARISON.findall(_unquoted(filters))) + len(keys)) > MAX_TERMS:
        raise UsageError(
            f"the search has {terms:,} conditions and sort keys, and the limit is {MAX_TERMS}."
            " Use fewer, and narrow down the result in your own code"
        )


def _values(fields: dict[str, Any], *names: str) -> list[Any]:
    given = (fields[name] for name in names if fields.get(name))
    return [each for value in given for each in (value if isinstance(value, list) else [value])]


def _unquoted(texts: list[str]) -> str:
    return " ".join(_QUOTED.sub(" ", text) for text in texts)
