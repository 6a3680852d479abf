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

#: The oldest apply version of each story, and the number of its commands.
STORIES = {
    "Graphs": (5, 2_500),
    "Schedules": (5, 750),
    "Backfills": (5, 500),
    "Services": (5, 500),
    "Calls": (9, 1_000),
    "Datasets": (11, 750),
    "Links": (11, 500),
    "Assets": (11, 375),
    "Drafts": (12, 750),
    "Dates": (12, 750),
    "Holdouts": (12, 375),
    "Partitions": (13, 1_000),
    "KeptEvents": (13, 500),
    "Batches": (13, 375),
    "Probations": (13, 375),
    "DataRules": (14, 1_000),
    "PauseEnds": (14, 500),
}
VERSIONS = range(5, RELEASED + 1)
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


def generated_by(release, version, seed):
    """Returns the entries of each story."""
    wanted = {
        story: (story, version, seed, length)
        for story, (oldest, length) in STORIES.items()
        if oldest <= version
    }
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


def compare(release, version, seed):
    for story, entries in generated_by(release, version, seed).items():
        assert sum(each.is_accepted for each in entries) > len(entries) / 2, story
        with closing(RecordingLedger()) as today:
            for index, released in enumerate(entries, 1):
                today.apply(released.command)
                assert today.entries[-1] == released, f"{story} {index}: {tag_of(released.command)}"


@pytest.mark.rotates("version", always=[RELEASED])
@pytest.mark.parametrize("version", VERSIONS)
def test_generated_commands_have_the_effects_that_they_had_in_the_release(release, version):
    compare(release, version, seed=0)


@pytest.mark.more_seeds
@pytest.mark.parametrize("seed", range(1, 1 + 3 * int(os.environ.get("SOAK", "1"))))
@pytest.mark.parametrize("version", VERSIONS)
def test_more_generated_commands(release, version, seed):
    compare(release, version, seed)
