"""The list of the files that the next release can delete."""

import re
from pathlib import Path

ROOT = Path(__file__).parents[3]


def test_the_files_that_the_last_upgrade_needed_exist():
    page = (ROOT / "docs/project/releasing.md").read_text()
    section = page.partition("## Delete what the last upgrade needed")[2].partition("\n## ")[0]
    names = re.findall(r"`(\w+/[\w/.]*)`", section.replace("`src/grampus/`", ""))
    assert names
    assert [name for name in names if not (ROOT / "src/grampus" / name).exists()] == []
