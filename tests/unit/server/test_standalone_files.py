"""The node of `grampus up` looks for lost files by itself."""

import asyncio
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from grampus.domain.health.condition import Unknown
from grampus.domain.health.files import FILES_LOST
from grampus.errors import Overloaded
from grampus.server.maintenance import standalone_files


def test_it_checks_again_after_a_failure_and_reports_lost_files(monkeypatch):
    monkeypatch.setattr(standalone_files, "SHORT_INTERVAL_S", 0)
    survey, found = AsyncMock(), SimpleNamespace(lost=SimpleNamespace(count=2))
    survey.summarize.side_effect = [Overloaded("busy"), found, asyncio.CancelledError]
    files = standalone_files.StandaloneFiles(survey)
    assert files.conditions() == [Unknown(FILES_LOST)]
    with pytest.raises(asyncio.CancelledError):
        asyncio.run(files.run())
    (condition,) = files.conditions()
    assert (files.lost, condition.kind) == (2, FILES_LOST)
