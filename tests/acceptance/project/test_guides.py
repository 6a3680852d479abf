"""Types the commands of the guides on a real node, and compares their output with the page."""

import re
import time
from pathlib import Path

import pytest

from tests.support.manual.guide_reader import Reader, reading
from tests.support.manual.pages import comes_out, normalized
from tests.support.waiting import PATIENCE

DOCS = Path(__file__).parents[3] / "docs"
#: The pages of a chapter share a node and a folder, so each can build on those before it.
CHAPTERS = [
    "serving/services serving/models serving/updates serving/serving serving/scoring",
    "scheduling/schedules scheduling/backfill scheduling/events workflows/sensors"
    " workflows/secrets running/alerts operations/users",
    "data/partitions data/datasets",
    pytest.param("workflows/packages", marks=pytest.mark.peers),  # It needs a package index.
]
#: These only read, and what they show may take a moment to come true.
REPEATABLE = re.compile(r"grampus (schedule ticks|run explain|service list)|python ask\.py")


def difference(reader: Reader, command: str, shown: str) -> str:
    output = reader.type(command)
    if comes_out(normalized(shown), normalized(output)):
        return ""
    return f"$ {command}\n{output}\nbut the page shows:\n{shown}"


@pytest.mark.usefixtures("eager_forks")
@pytest.mark.timeout(600)
@pytest.mark.parametrize("chapter", CHAPTERS, ids=lambda chapter: chapter.partition("/")[0])
def test_the_commands_print_what_the_guides_show(chapter: str, tmp_path: Path) -> None:
    with reading(tmp_path) as reader:
        if chapter.startswith("data/"):
            reader.use_project()
        follow(reader, chapter)


def follow(reader: Reader, chapter: str) -> None:
    for name in chapter.split():
        page = (DOCS / f"{name}.md").read_text()
        assert "```console" in page, name
        follow_page(reader, page)


def follow_page(reader: Reader, page: str) -> None:
    for command, shown in reader.commands(page):
        end = time.monotonic() + PATIENCE
        while found := difference(reader, command, shown):
            assert REPEATABLE.match(command), found
            assert time.monotonic() < end, found
            time.sleep(1)
