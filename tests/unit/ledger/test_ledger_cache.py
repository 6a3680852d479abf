"""The ledger's cache entries, and the definitions that use them."""

import msgspec
import pytest

from grampus.domain.cache.entries import (
    MAX_ENTRIES,
    MAX_KEY_PARTS,
    MAX_PART_NAME,
    CachedResult,
    CacheUse,
    KeyParts,
)
from grampus.domain.cache.keys import key_of, key_parts
from grampus.domain.workflow import Shell, Task, Workflow
from grampus.ledger.cache.queries import read_entries
from grampus.ledger.run_warnings.commands import AnnotateAttempt
from grampus.ledger.runs.commands import DeleteRun
from grampus.ledger.runs.previous_release.worker_needs import needed_for_task
from grampus.sdk.loading.load import load
from grampus.sdk.loading.yaml.dump import dump
from tests.support.worlds.runs_book import Book

KEY = {"its definition": "1"}


def start(book, run):
    book.submit(run)
    book.start(run)
    return book.queries.database.one("SELECT session, n FROM attempt WHERE run = ?", (run,))


def finish(book, attempt, record):
    command = AnnotateAttempt(11, *attempt, (), "", CacheUse(KEY, "ran", record), CachedResult())
    book.do(command)
    book.end(attempt[1])
    return command


def sources(book):
    db = book.queries.database
    workflow = db.value("SELECT name FROM workflow")
    return [each.run for each in read_entries(db, workflow, key_of(KEY), False, 99)]


def test_a_key_keeps_its_newest_entries_until_their_runs_are_deleted():
    book, runs = Book(), [f"r{number}" for number in range(MAX_ENTRIES + 1)]
    commands = [finish(book, start(book, run), f"record of {run}") for run in runs]
    book.do(commands[0])  # Workers repeat their reports.
    assert sources(book) == runs[:0:-1]
    for run in runs:
        book.do(DeleteRun(99, run))
    assert sources(book) == []
    assert book.queries.database.value("SELECT count(*) FROM blob_ref") == 0


def test_a_slow_attempt_does_not_replace_the_result_of_a_later_one():
    book = Book()
    slow = start(book, "slow")
    finish(book, start(book, "later"), "record")
    finish(book, slow, "record")
    assert sources(book) == ["later"]


def test_every_one_of_many_inputs_counts():
    values = {f"the result of t{number}": 0 for number in range(50)}
    assert len({key_of(key_parts(values | {name: 1}, b"")) for name in values}) == 50


@pytest.mark.parametrize(
    "names",
    [
        [f"t{number}" for number in range(MAX_KEY_PARTS + 1)],
        ["x" * MAX_PART_NAME + n for n in "12"],
    ],
    ids=["many", "long"],
)
def test_inputs_beyond_the_limits_count_in_a_key_that_can_be_sent(names):
    values = dict.fromkeys(names, 0)
    parts = key_parts(values, b"")
    assert msgspec.convert(parts, KeyParts) == parts
    assert all(key_of(key_parts(values | {name: 1}, b"")) != key_of(parts) for name in names)


def test_inputs_within_the_limits_have_a_part_each():
    names = ["x" * MAX_PART_NAME, *(f"t{number}" for number in range(MAX_KEY_PARTS - 2))]
    assert list(key_parts(dict.fromkeys(names, 0), b"")) == names


@pytest.mark.parametrize("cache", [True, 6 * 3_600_000])
def test_a_cached_task_waits_for_new_servers_and_workers_and_can_be_exported(cache, tmp_path):
    task = Task("a", Shell("true"), cache=cache)
    workflow = Workflow("flow", (task,))
    assert needed_for_task(task) == 9
    (tmp_path / "flow.yaml").write_text(dump(workflow))
    assert repr(load(tmp_path / "flow.yaml")[0].workflow.tasks[0].cache) == repr(cache)
