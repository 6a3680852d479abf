"""A flood of runs is a condition until most of them are gone."""

import asyncio
from types import SimpleNamespace

from grampus.domain.health import floods as rules
from grampus.ledger.runs.commands import CancelRun
from grampus.scheduler.health import floods
from tests.support.worlds.runs_book import Book


def test_it_begins_at_the_limit_and_ends_below_half_of_it(monkeypatch):
    for module in (rules, floods):
        monkeypatch.setattr(module, "MIN_RUNS", 4)
    monkeypatch.setattr(floods, "SUBMISSIONS_PER_COUNT", 2)
    book, counted = Book(), []

    async def query(read, *arguments):
        counted.append(read(book.queries, *arguments)["w"])
        return {"w": counted[-1]}

    survey, listed = floods.Floods(SimpleNamespace(query_with_retries=query)), []
    for number in range(4):
        assert listed == []
        book.submit(f"r{number}")
        survey.on_submitted("w")
        listed = asyncio.run(survey.find(listed))
    assert counted == [2, 4]
    assert "grampus run cancel --workflow w" in listed[0].remedy
    survey = floods.Floods(SimpleNamespace(query_with_retries=query))  # A new leader's.
    for number in range(3):
        assert [each.subject for each in listed] == ["w"]
        book.do(CancelRun(9, f"r{number}", "ann"))
        listed = asyncio.run(survey.find(listed))
    assert listed == []
