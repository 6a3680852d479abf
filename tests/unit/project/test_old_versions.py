"""The check of `make lint` that keeps old apply versions out of running code."""

import runpy
from pathlib import Path

import pytest

from grampus.ledger.versions import OLDEST_APPLIED

SCRIPT = runpy.run_path(str(Path(__file__).parents[3] / "scripts" / "check_versions.py"))


@pytest.mark.parametrize(
    "line",
    [
        "POOL_VERSION = {}  # Pools.",
        "_SINCE_VERSION: int = {}",
        "    if tx.version >= {}:",
        "    if ledger.apply_version < {}:",
        "    if queries.has_version({}):",
        "    await reads.query(RunQueries.has_version, {})",
        "    await require_version(backend, {}, 'pools')",
        "POOLS = Subject(since={})",
    ],
)
def test_it_finds_the_versions_that_every_ledger_has(line):
    text = "\n".join(line.format(each) for each in (1, OLDEST_APPLIED, OLDEST_APPLIED + 1))
    assert [number for number, _ in SCRIPT["find_old_versions"](text)] == [1, 2]


def test_it_leaves_other_versions_alone():
    text = "PROTOCOL_VERSION = 1\nNO_VERSION = 0\nKEPT_VERSIONS = 3\nif key.version > 1: pass"
    assert list(SCRIPT["find_old_versions"](text)) == []
