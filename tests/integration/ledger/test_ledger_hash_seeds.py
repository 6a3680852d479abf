"""Servers whose processes have different hash seeds have equal ledgers: the order of a set never
reaches a table, an answer or an event. Processes with different seeds replay the same logs."""

import json
import os
import subprocess
import sys
from pathlib import Path

import msgspec
import pytest

from grampus.ledger import versions
from grampus.ledger.commands import RaiseVersion, encode_command
from tests.promises.ledger_logs import Log, logs_of_tests, read_logs, tag_of

TESTS = Path(__file__).parents[2]
#: Tests of what the ledger has learned since the last release. Their logs are replayed too.
UNRELEASED = [
    "unit/ledger/test_ledger_started_files.py",
    "unit/ledger/test_ledger_unstarted_runs.py",
]
SEEDS = ("1", "2", "3", "4")
REPLAY = """
import json, sys, msgspec
from tests.support.shortcuts import ledger_copies
from tests.promises.ledger_logs import Log, replay

ledger_copies.install()
logs = msgspec.msgpack.decode(sys.stdin.buffer.read(), type=list[Log])
print(json.dumps([[log.entry_sums, log.ledger_sum] for log in map(replay, logs)]))
"""


def at_newest_version(log):
    if log.name.endswith("test_no_definition_is_read_before_every_server_can_read_it"):
        return log  # Its unreadable definition claims to be of the version after the release.

    def raised(command):
        tag, *fields = msgspec.msgpack.decode(command)
        if tag == "raise-version" and fields[1] == versions.RELEASED:
            return encode_command(RaiseVersion(fields[0], versions.newest()))
        return command

    return Log(log.name, [[raised(command) for command in entry] for entry in log.entries])


def checksums(logs, seed):
    done = subprocess.run(
        [sys.executable, "-c", REPLAY],
        input=msgspec.msgpack.encode(logs),
        env=os.environ | {"PYTHONHASHSEED": seed},
        cwd=TESTS.parent,
        capture_output=True,
    )
    assert done.returncode == 0, done.stderr.decode()
    return json.loads(done.stdout)


@pytest.mark.timeout(900)  # It runs several hundred other tests.
@pytest.mark.rotates("seed")
@pytest.mark.parametrize("seed", SEEDS[1:])
def test_logs_with_every_command_give_equal_ledgers_under_different_hash_seeds(tmp_path, seed):
    logs = [at_newest_version(log) for log in read_logs(versions.RELEASED)]
    if UNRELEASED:
        logs += logs_of_tests(tmp_path / "logs", [TESTS / file for file in UNRELEASED])
    replayed = {tag_of(command) for log in logs for entry in log.entries for command in entry}
    commands = {kind.__struct_config__.tag for kind in versions.command_types(versions.newest())}
    assert commands - replayed == set(), "add the tests of these commands to UNRELEASED"

    # Each turn replays a third of the logs, and whichever others have a further command.
    chosen, seen = [], set()
    for number, log in enumerate(logs):
        tags = {tag_of(command) for entry in log.entries for command in entry}
        if number % 3 == int(seed) % 3 or tags - seen:
            chosen.append(log)
            seen |= tags
    logs = chosen
    results = zip(logs, checksums(logs, SEEDS[0]), checksums(logs, seed), strict=True)
    differing = [log.name for log, first, other in results if other != first]
    assert differing == []
