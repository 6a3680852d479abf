"""The pages for developers name files that exist."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[3]
PAGES = [
    "ARCHITECTURE.md",
    "CONTRIBUTING.md",
    "docs/project/releasing.md",
    *(ROOT / "src").rglob("DESIGN.md"),
]


@pytest.fixture(scope="module")
def files() -> list[str]:
    found: list[Path] = []
    for folder in ("src", "tests", "benchmarks", "docs", "scripts", "console/src", "raft/src"):
        found += (path.relative_to(ROOT) for path in (ROOT / folder).rglob("*.*"))
    return [f"/{path}" for path in found]


@pytest.mark.parametrize("page", PAGES, ids=lambda page: str((ROOT / page).relative_to(ROOT)))
def test_files_are_where_the_page_says(page: Path | str, files: list[str]) -> None:
    named = re.findall(r"`([\w./]+\.(?:py|rs|tsx?))`", (ROOT / page).read_text("utf-8"))
    assert [name for name in named if not any(file.endswith(f"/{name}") for file in files)] == []


def test_the_folders_of_the_features_exist() -> None:
    page = (ROOT / "ARCHITECTURE.md").read_text("utf-8")
    section = page.split("## Features and their folders")[1].split("\n## ")[0]
    named = re.findall(r"`([\w/]+/)`", section)
    assert named
    assert [name for name in named if not (ROOT / "src/grampus" / name).is_dir()] == []
