"""By its name alone, a file is selected exactly if a worker would find it."""

from __future__ import annotations

import io
from pathlib import Path

import pytest

from grampus.domain.training.file_patterns import is_selected
from grampus.tasks.tracking.file_archive import Source, pack

PATHS = ("a.txt", ".b.txt", "id_rsa", "o/a.txt", "o/.c", "o/p/q.txt", "o/.p/q.txt", "x[1]/y", "out")


@pytest.mark.parametrize(
    "pattern",
    ["o", "./o/", "*", "**", ".", "*.txt", ".*", "**/*.txt", "o/**", "o/*/q.txt", "**/p", "x[1]"],
)
def test_a_name_is_selected_if_the_search_finds_it(tmp_path: Path, pattern: str) -> None:
    for path in PATHS:
        (tmp_path / path).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / path).touch()
    found = pack([Source(str(tmp_path), [pattern])], io.BytesIO()).kept
    assert found
    assert {f"{tmp_path}/{path}" for path in PATHS if is_selected([pattern], path)} == {*found}
