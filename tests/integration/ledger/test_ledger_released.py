"""The behavior of `apply` under a released apply version never changes: servers of two releases
apply the same log, and their ledgers are compared byte by byte.

Each released version has recorded logs (`tests/promises/ledger_logs.py`), whose checksums the
release computed. A change that makes these tests fail needs a new apply version.
"""

from functools import reduce
from itertools import chain
from operator import or_

import msgspec
import pytest

from grampus.ledger import versions
from grampus.ledger.commands import COMMAND_TYPES
from tests.promises.ledger_logs import read_logs, replay, tag_of, tags_of_version

RELEASED_VERSIONS = range(versions.OLDEST_APPLIED, versions.RELEASED + 1)


def first_difference(recorded):
    now = replay(recorded)
    sums = zip(recorded.entries, recorded.entry_sums, now.entry_sums, strict=True)
    for index, (entry, before, after) in enumerate(sums, 1):
        if before != after:
            return f"other answers or events for entry {index}, {[tag_of(each) for each in entry]}"
    return None if now.ledger_sum == recorded.ledger_sum else "other rows at the end"


@pytest.mark.parametrize("version", RELEASED_VERSIONS)
def test_a_released_version_makes_of_its_recorded_logs_what_it_always_did(version):
    differences = {log.name: first_difference(log) for log in read_logs(version)}
    assert {name: found for name, found in differences.items() if found} == {}


@pytest.mark.parametrize("version", RELEASED_VERSIONS)
def test_the_recorded_logs_have_every_command_of_their_version(version):
    entries = (entry for log in read_logs(version) for entry in log.entries)
    recorded = {tag_of(command) for entry in entries for command in entry}
    assert recorded - {"raise-version"} == tags_of_version(version)


def test_the_commands_of_all_earlier_versions_are_still_decoded():
    """A migration gives the tail of an old log to today's rules."""
    kinds = [*COMMAND_TYPES, *versions.command_types(versions.OLDEST_APPLIED)]
    decoder = msgspec.msgpack.Decoder(reduce(or_, kinds))
    for version in range(1, versions.OLDEST_APPLIED):
        for log in read_logs(version):
            for command in chain.from_iterable(log.entries):
                decoder.decode(command)
