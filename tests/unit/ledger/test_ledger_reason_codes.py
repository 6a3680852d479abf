"""Decisions ask for the code of a reason, and Python and SQL agree on it."""

import re
import sqlite3
from contextlib import closing
from pathlib import Path

import pytest

import grampus
from grampus.domain.reason_codes import ReasonCode

SEARCH = re.compile(
    r"\b(reason|error)(\.(startswith|endswith)\(| (NOT )?(GLOB|LIKE) )"
    r"|instr\((\w\.)?(reason|error)\b"
)


@pytest.mark.parametrize("code", ReasonCode)
def test_a_text_has_only_its_own_code(code):
    text = code.text("some detail")
    expected = {code, ReasonCode.CANCELLED} if code is ReasonCode.REPLACED else {code}
    assert {each for each in ReasonCode if each.is_in(text)} == expected
    assert code.detail(text) == "some detail"
    with closing(sqlite3.connect(":memory:")) as db:
        found = {x for x in ReasonCode if db.execute(f"SELECT {x.sql('?')}", [text]).fetchone()[0]}
    assert found == expected


def test_no_decision_searches_the_text_of_a_reason():
    source = Path(grampus.__file__).parent
    searching = [
        str(path.relative_to(source))
        for package in ("ledger", "scheduler")
        for path in (source / package).rglob("*.py")
        if SEARCH.search(path.read_text())
    ]
    assert searching == []
