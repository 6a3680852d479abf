"""The last release and today's code make the same of the same commands.

The release generates the commands in a process of its own, and computes the expected checksums.
If a test here fails, your change belongs to the next apply version.
"""

import os
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import msgspec
import pytest

from grampus.ledger.versions import RELEASED
from tests.promises.generated.checksums import Entry, RecordingLedger
from tests.promises.ledger_logs import tag_of
from tests.promises.releases import NEWEST, unpack_program

#: The number of commands in each story.
STORIES = {
    "Graphs": 2_500,
    "Schedules": 750,
    "Backfills": 500,
    "Services": 500,
    "Calls": 1_000,
    "Datasets": 750,
    "Links": 500,
    "Assets": 375,
    "Drafts": 750,
    "Dates": 750,
    "Holdouts": 375,
    "Partitions": 1_000,
    "KeptEvents": 500,
    "Batches": 375,
    "Probations": 375,
    "DataRules": 1_000,
    "PauseEnds": 500,
    "Repairs": 500,
    "QueuedDates": 375,
    "Projects": 375,
}
GENERATE = """
import sys, msgspec, grampus
from tests.promises.generated.playing import generate

assert grampus.__file__.startswith(sys.argv[1]), grampus.__file__
wanted = msgspec.msgpack.decode(sys.stdin.buffer.read())
sys.stdout.buffer.write(msgspec.msgpack.encode([generate(*each) for each in wanted]))
"""


@pytest.fixture(scope="module")
def release(tmp_path_factory):
    return unpack_program(NEWEST, tmp_path_factory.mktemp("release"))


def generated_by(release, seed, stories):
    """Returns the entries of each story."""
    wanted = {story: (story, RELEASED, seed, STORIES[story]) for story in stories}
    done = subprocess.run(
        [sys.executable, "-c", GENERATE, release],
        input=msgspec.msgpack.encode(list(wanted.values())),
        env=os.environ | {"PYTHONPATH": str(release)},
        cwd=Path(__file__).parents[2],
        capture_output=True,
    )
    assert done.returncode == 0, done.stderr.decode()
    logs = msgspec.msgpack.decode(done.stdout, type=list[list[Entry]])
    return dict(zip(wanted, logs, strict=True))


def compare(release, seed, stories=STORIES):
    for story, entries in generated_by(release, seed, stories).items():
        assert sum(each.is_accepted for each in entries) > len(entries) / 2, story
        with closing(RecordingLedger()) as today:
            for index, released in enumerate(entries, 1):
                today.apply(released.command)
                assert today.entries[-1] == released, f"{story} {index}: {tag_of(released.command)}"


@pytest.mark.rotates("part")
@pytest.mark.parametrize("part", range(4))
def test_generated_commands_have_the_effects_that_they_had_in_the_release(release, part):
    """The recorded logs, which always run, have every command too."""
    compare(release, 0, list(STORIES)[part::4])


@pytest.mark.more_seeds
@pytest.mark.parametrize("seed", range(1, 1 + 3 * int(os.environ.get("SOAK", "1"))))
def test_more_generated_commands(release, seed):
    compare(release, seed)
