"""Users can read about each listed difference that they would notice before they upgrade."""

import re
from pathlib import Path

from tests.promises.differences import read_differences, unexplained, unused
from tests.promises.releases import COMPARED

CHANGELOG = Path(__file__).parents[2] / "CHANGELOG.md"


def advice_since(release):
    later, heading, _ = CHANGELOG.read_text().partition(f"\n## {release}\n")
    assert heading, f"the changelog has no {release}"
    return "".join(re.findall(r"(?ms)^### Before you upgrade\n(.*?)(?=^#|\Z)", later))


def test_every_entry_is_checked_by_a_test():
    for each in read_differences():
        assert all((each.keys, each.releases, each.reason)), each
        assert set(each.releases) <= set(COMPARED), each
        assert all(key.startswith(("probe/", "readers")) for key in each.keys), each


def test_the_changelog_announces_every_correction():
    for each in read_differences():
        assert each.changelog or each.kind == "addition", each
        for release in each.releases:
            assert each.changelog in advice_since(release), each


def test_new_differences_and_stale_entries_are_found():
    keys, patterns = ["probe/a/umask", "probe/b/runs"], ["probe/*/umask", "probe/a/runs"]
    assert unexplained(keys, patterns) == ["probe/b/runs"]
    assert unused(keys, patterns) == ["probe/a/runs"]
