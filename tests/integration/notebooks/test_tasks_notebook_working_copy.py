"""Working copies on a real disk, with the real API and ledger."""

from __future__ import annotations

import asyncio
import errno
import mmap
import os
import shutil
import sqlite3
import subprocess
import threading
from contextlib import ExitStack, closing

import pytest

from grampus.domain import note_path
from grampus.domain.copy_status import Question, Replaced
from grampus.errors import Refused, ServerUnreachable
from grampus.sdk.client import Client
from grampus.tasks.notebook.working_copy import cleanup, disk, journal, keeper, places, rules
from grampus.tasks.notebook.working_copy import task_copy as task_module
from grampus.tasks.notebook.working_copy.keeper import Keeper
from grampus.tasks.notebook.working_copy.places import folder_copy, list_upload, person_copy
from grampus.tasks.notebook.working_copy.sender import CROWDED, NOT_SAVED
from grampus.tasks.notebook.working_copy.store import PerThread
from grampus.tasks.notebook.working_copy.task_copy import task_copy
from grampus.worker.staging.unused_copies import NotebookCopies
from tests.integration.cli_node import found
from tests.support.processes.working_copy_race import race

NOTEBOOK = '{"nbformat": 4, "cells": [], "metadata": {"by": "%s"}}'


@pytest.fixture(scope="module")
def shared_notes(tmp_path_factory):
    with pytest.MonkeyPatch.context() as patch, found(tmp_path_factory.mktemp("n"), patch):
        with Client() as client:
            yield client


@pytest.fixture
def notes(shared_notes, monkeypatch):
    monkeypatch.setattr(journal, "syncfs", lambda fd: None)
    for each in list(shared_notes.notes.list()):
        shared_notes.notes.delete(each.path, all=True)
    return shared_notes.notes


@pytest.fixture
def open_copy(notes, tmp_path):
    with ExitStack() as stack:

        def open_(note="p/n.ipynb"):
            copy = stack.enter_context(person_copy(tmp_path, "ann", notes.sync))
            copy.include(note)
            return sync(copy)

        yield open_


def sync(copy):
    for _ in range(2):
        copy.push(is_last=True)
        copy.pull()
    return copy


def write(root, files):
    for path, text in files.items():
        (root / path).parent.mkdir(parents=True, exist_ok=True)
        (root / path).write_text(text)


def put(notes, files):
    for path, text in files.items():
        notes.put(path, text, replace=True)


def synced(copy, notes):
    """Returns the notes after a sync."""
    sync(copy)
    return saved(notes)


def saved(notes):
    entries = [each for each in notes.sync.changes("").entries if not each.is_folder]
    return {_plain(each.path): notes.get(each.path).content.decode() for each in entries}


def on_disk(root):
    files = (each for each in root.rglob("*") if each.is_file())
    return {_plain(str(each.relative_to(root))): each.read_text() for each in files}


def _plain(path):
    """Returns the path without the time in the name of a conflict file."""
    start, mark, rest = path.partition(".conflict-")
    return start + mark + rest.partition("-")[0] + os.path.splitext(rest)[1]


def kept(copy):
    return {each.path: each.reason for each in copy.status().kept}


def test_files_go_in_both_directions(notes, open_copy, tmp_path):
    large = "x" * (disk.SMALL_FILE + 1)
    put(notes, {"p/helpers.py": "1", "data/large": large, "p/old": ""})
    copy = open_copy()
    assert on_disk(copy.root) == saved(notes)
    write(copy.root, {"p/run.sh": "true", "p/out/large": large + "y", "p/helpers.py": "2"})
    (copy.root / "p/run.sh").chmod(0o755)
    (copy.root / "p/empty").mkdir()
    (copy.root / "p/old").unlink()
    sync(copy)
    assert set(saved(notes)) == {"p/helpers.py", "data/large", "p/run.sh", "p/out/large"}
    with person_copy(tmp_path, "bob", notes.sync) as other:
        other.include("n.ipynb")
        other.pull()
        assert on_disk(other.root) == on_disk(copy.root)
        assert os.access(other.root / "p/run.sh", os.X_OK)
        assert (other.root / "p/empty").is_dir()
    assert (copy.status().kept_count, copy.status().conflicts) == (0, [])


def test_files_have_the_time_of_their_save_and_never_go_back(notes, open_copy):
    put(notes, {"p/z.csv": "1", "p/a.csv": "2", "p/module.py": "1"})
    copy = open_copy()
    for path in ("p/z.csv", "p/a.csv"):
        at = notes.info(path).saved.timestamp()
        assert (copy.root / path).stat().st_mtime == pytest.approx(at, abs=0.0005, rel=0)
    module = copy.root / "p/module.py"
    ahead = int(module.stat().st_mtime) + 3600  # As if the worker's clock were fast.
    os.utime(module, (ahead, ahead))
    put(notes, {"p/module.py": "2"})
    sync(copy)
    assert (module.read_text(), module.stat().st_mtime) == ("2", ahead + 1)


def test_only_the_project_is_fetched_and_no_note_outside_is_overwritten(notes, open_copy):
    put(notes, {"p/pyproject.toml": "", "p/sub/a": "1", "home/bob/b": "of bob", "home/bob/c": ""})
    copy = open_copy("p/sub/n.ipynb")
    assert set(on_disk(copy.root)) == {"p/pyproject.toml", "p/sub/a"}
    write(copy.root, {"home/bob/b": "of ann"})
    sync(copy)
    assert (saved(notes)["home/bob/b"], saved(notes)["home/bob/b.conflict-ann"]) == (
        "of bob", "of ann",
    )  # fmt: skip
    shutil.rmtree(copy.root / "home")
    sync(copy)
    assert "home/bob/c" in saved(notes)


def test_both_versions_of_a_conflict_are_notes_until_it_is_dismissed(notes, open_copy):
    put(notes, {"p/a.txt": "0", "p/edited.txt": "0", "p/deleted.txt": "0"})
    copy = open_copy()
    write(copy.root, {"p/a.txt": "cell", "p/edited.txt": "cell"})
    (copy.root / "p/deleted.txt").unlink()
    put(notes, {"p/a.txt": "page", "p/deleted.txt": "page"})
    notes.delete("p/edited.txt")
    assert on_disk(sync(copy).root) == saved(notes) == {
        "p/a.txt": "page", "p/a.conflict-ann.txt": "cell", "p/edited.conflict-ann.txt": "cell",
        "p/deleted.txt": "page",
    }  # fmt: skip
    conflicts = {each.path: each.file for each in open_copy().status().conflicts}
    assert set(conflicts) == {"p/a.txt", "p/edited.txt"}
    copy.dismiss([conflicts["p/a.txt"]])
    assert [each.path for each in copy.status().conflicts] == ["p/edited.txt"]


def test_a_program_that_replaces_a_fresh_save_of_a_person_is_named(notes, open_copy):
    put(notes, {"p/a": "old", "p/b": "old"})
    copy = open_copy()
    put(notes, {"p/a": "typed"})
    copy.pull()
    write(copy.root, {"p/a": "program", "p/b": "program"})
    assert sync(copy).status().replaced == [
        Replaced("p/a", notes.info("p/a").version - 1, notes.author)
    ]


def test_a_move_keeps_the_directory_and_what_is_not_sent(notes, open_copy):
    put(notes, {"p/n.ipynb": NOTEBOOK, "p/a": "0"})
    copy = open_copy()
    write(copy.root, {"p/.env": "secret", "p/a": "unsent"})
    inode = (copy.root / "p").stat().st_ino
    notes.move("p", "q/r")
    assert (sync(copy).root / "q/r").stat().st_ino == inode
    assert (copy.note, on_disk(copy.root)["q/r/.env"]) == ("q/r/n.ipynb", "secret")
    assert saved(notes) == {"q/r/n.ipynb": NOTEBOOK, "q/r/a": "unsent"}
    notes.move("q/r/n.ipynb", "n.ipynb")
    assert sync(copy).note == "n.ipynb"


def test_a_deleted_folder_does_not_come_back_for_what_stays_in_it(notes, open_copy):
    put(notes, {"p/a/m.py": "", "p/b/m.py": ""})
    copy = open_copy()
    write(copy.root, {"p/a/__pycache__/m.pyc": "", "p/b/.env": ""})
    notes.delete("p/a", all=True)
    notes.delete("p/b", all=True)
    assert (os.listdir(sync(copy).root / "p"), list(notes.list("p"))) == (["b"], [])


def test_a_file_that_is_open_for_writing_is_listed_and_not_sent(notes, open_copy):
    put(notes, {"p/mapped": "0000"})
    copy = open_copy()
    with (copy.root / "p/mapped").open("r+b") as file:
        mapped = mmap.mmap(file.fileno(), 0)
    with closing(sqlite3.connect(copy.root / "p/db")) as db, mapped:
        db.execute("CREATE TABLE t (a)")
        mapped[:] = b"1111"
        assert kept(sync(copy)) == dict.fromkeys(["p/db", "p/mapped"], "it is open for writing")
        assert saved(notes) == {"p/mapped": "0000"}
    assert (kept(sync(copy)), notes.get("p/mapped").content) == ({}, b"1111")


def test_what_is_written_to_a_replaced_file_becomes_a_conflict_file(notes, open_copy):
    put(notes, {"p/log": "0"})
    copy = open_copy()
    with (copy.root / "p/log").open("a") as file:
        put(notes, {"p/log": "page"})
        assert "open for writing" in kept(sync(copy))["p/log"]
        file.write(" late")
    assert kept(sync(copy)) == {}
    assert saved(notes) == {"p/log": "page", "p/log.conflict-ann": "0 late"}


def test_a_file_is_not_sent_again_at_once(notes, open_copy, monkeypatch):
    monkeypatch.setattr(rules, "resend_after", lambda size: 600_000)
    copy = open_copy()
    for text in ("1", "22"):
        write(copy.root, {"p/checkpoint": text})
        copy.push()
    assert (saved(notes), kept(copy)) == ({"p/checkpoint": "1"}, {"p/checkpoint": NOT_SAVED})


def test_credential_files_are_named_and_never_saved(notes, open_copy):
    put(notes, {"p/.pgpass": "stored on purpose"})
    copy = open_copy()
    assert on_disk(copy.root) == {"p/.pgpass": "stored on purpose"}
    written = dict.fromkeys(["p/.pgpass", "p/.netrc", "p/.env.local", "p/.aws/config"], "private")
    write(copy.root, written)
    assert synced(copy, notes) == {"p/.pgpass": "stored on purpose"}
    assert kept(copy) == dict.fromkeys(written, "it usually holds credentials")
    assert on_disk(copy.root) == written


def test_what_stays_on_the_worker_goes_in_neither_direction(notes, open_copy):
    planted = [
        "p/.git/hooks/pre-commit",
        "p/.GIT/config",
        "p/v/x.py",
        "p/big/b",
        "p/b.log",
    ]
    ignore = {
        "p/.grampusignore": "\ufeffbig/\r\n*.log\r\n!keep.log\r\n[\\\r\n",
        "p/.gitignore": "*",
    }
    put(notes, {**dict.fromkeys([*planted, "p/v/pyvenv.cfg", "p/hooks/x"], "planted"), **ignore})
    before, copy = set(saved(notes)), open_copy()
    assert set(on_disk(copy.root)) == {*ignore, "p/hooks/x"}
    local = [
        "p/.git/HEAD", "p/__pycache__/a.pyc", "p/.mypy_cache/a", "p/e/pyvenv.cfg",
        "p/e/lib/a", "p/node_modules/a", "p/big/a", "p/sub/a.log", "p/keep.log", "p/.env.example",
    ]  # fmt: skip
    write(copy.root, dict.fromkeys(local, "local"))
    assert set(synced(copy, notes)) - before == {"p/keep.log", "p/.env.example"}
    assert (copy.status().kept_count, copy.status().repositories) == (0, ["p"])
    notes.move("p/hooks", "p/.git/info")
    assert os.listdir(sync(copy).root / "p/.git") == ["HEAD"]
    (copy.root / "p/.grampusignore").write_text("keep.log")
    assert {"p/big/a", "p/big/b", "p/keep.log"} <= synced(copy, notes).keys()
    assert (copy.root / "p/big/b").exists()


def test_links_are_never_followed_and_delete_no_note(notes, open_copy, tmp_path):
    put(notes, {"p/d/a": "0", "p/f": "0"})
    copy, outside = open_copy(), tmp_path / "outside"
    write(outside, {"a": "private", "b": "private"})
    shutil.rmtree(copy.root / "p/d")
    (copy.root / "p/d").symlink_to(outside)
    (copy.root / "p/f").unlink()
    (copy.root / "p/f").symlink_to(outside / "b")
    os.mkfifo(copy.root / "p/pipe")
    assert set(kept(sync(copy))) == {"p/d", "p/f", "p/pipe"}
    assert saved(notes) == {"p/d/a": "0", "p/f": "0"}
    put(notes, {"p/d/new": "1", "p/d/sub/new": "1", "p/f": "1"})
    notes.delete("p/d/a")
    assert {"p/d/new", "p/f"} <= {each.path for each in sync(copy).status().missing}
    assert sorted(os.listdir(outside)) == ["a", "b"]
    assert on_disk(outside) == {"a": "private", "b": "private"}


def test_files_and_folders_change_places_on_both_sides(notes, open_copy):
    put(notes, {"p/f": "0", "p/d/a": "0", "p/g": "0", "p/e/a": "0"})
    copy = open_copy()
    (copy.root / "p/f").unlink()
    shutil.rmtree(copy.root / "p/d")
    write(copy.root, {"p/f/a": "1", "p/d": "1"})
    notes.delete("p/g")
    notes.delete("p/e", all=True)
    put(notes, {"p/g/a": "2", "p/e": "2"})
    expected = {"p/f/a": "1", "p/d": "1", "p/g/a": "2", "p/e": "2"}
    assert on_disk(sync(copy).root) == saved(notes) == expected


def test_what_cannot_be_a_note_is_listed_with_its_reason(notes, open_copy, monkeypatch):
    monkeypatch.setattr(rules, "MAX_MADE_FILES", 5)
    copy = open_copy()
    names = [os.fsdecode(b"caf\xe9"), "e\u0301", "a\nb", "é ü", "good"]
    write(copy.root / "p", dict.fromkeys([*names, *(f"many/{n % 2}/{n}" for n in range(6))], ""))
    write(copy.root, {"p/n.ipynb": NOTEBOOK})
    with (copy.root / "p/huge").open("wb") as file:
        file.truncate(note_path.FILE_LIMIT + 1)
    assert kept(sync(copy)) == {
        "p/caf\ufffd": "its name is not UTF-8", "p/a\nb": "a path contains no control characters",
        "p/e\u0301": "its name is not in Unicode's form NFC", "p/huge": "it is larger than 256 MiB",
        "p/many": CROWDED,
    }  # fmt: skip
    assert (copy.status().kept_count, set(saved(notes))) == (10, {"p/é ü", "p/good", "p/n.ipynb"})


def test_git_changes_a_notebook_that_the_page_has_changed_too(notes, open_copy):
    put(notes, {"p/n.ipynb": NOTEBOOK % "main"})
    copy = open_copy()

    def git(*arguments):
        identity = ["-c", "user.name=a", "-c", "user.email=a@example.org"]
        subprocess.run(["git", *identity, *arguments], cwd=copy.root / "p", capture_output=True)

    for command in ("init -b main", "add .", "commit -m a", "checkout -b other"):
        git(*command.split())
    write(copy.root, {"p/n.ipynb": NOTEBOOK % "other"})
    git("commit", "-am", "b")
    sync(copy)
    put(notes, {"p/n.ipynb": NOTEBOOK % "page"})
    git("checkout", "main")
    both = {"p/n.ipynb": NOTEBOOK % "page", "p/n.conflict-ann.ipynb": NOTEBOOK % "main"}
    assert synced(copy, notes) == both
    git("commit", "-am", "c")
    git("merge", "other")
    assert "is not a notebook" in kept(sync(copy))["p/n.ipynb"]
    assert saved(notes) == both


@pytest.mark.parametrize("removed", ["files", "files/p", "files/p/d"])
def test_mass_deletions_wait_for_an_answer(notes, open_copy, monkeypatch, removed):
    monkeypatch.setattr(rules, "MAX_UNASKED", 2)
    files = {"p/pyproject.toml": "", **{f"p/d/{n}": str(n) for n in range(3)}}
    put(notes, files)
    copy = open_copy()
    shutil.rmtree(copy.root.parent / removed)
    put(notes, files := files | {"p/new": ""})
    copy.pull()  # It makes the folders again.
    assert sync(copy).status().question.files == (3 if removed == "files/p/d" else 4)
    assert saved(notes) == files
    copy.answer("fetch")
    assert (on_disk(sync(copy).root), copy.status().question) == (files, None)
    (copy.root / "p/d").rename(copy.root / "p/renamed")
    assert sync(copy).status().question is None
    shutil.rmtree(copy.root / "p/renamed")
    assert sync(copy).status().question == Question("", 3)
    write(copy.root, later := dict.fromkeys(["p/x", "p/y", "p/z"], ""))
    assert sync(copy).status().question == Question("", 3)
    copy.answer("delete")
    assert synced(copy, notes) == {"p/pyproject.toml": "", "p/new": "", **later}


def test_a_copy_that_is_removed_under_its_user_is_fetched_again(notes, open_copy):
    put(notes, {"p/a": "1"})
    copy = open_copy()
    shutil.rmtree(copy.root.parent)
    assert on_disk(sync(copy).root) == saved(notes) == {"p/a": "1"}


@pytest.mark.parametrize("cause", ["power cut", "damage", "clean end", "kill", "torn line"])
def test_a_base_in_doubt_deletes_and_replaces_no_note(notes, open_copy, monkeypatch, cause):
    put(notes, {"p/missing": "0", "p/changed": "0"})
    copy = open_copy()
    record = copy.root.parent / "sync/journal"
    if cause == "clean end":
        copy.close()
    if cause in ("power cut", "clean end"):
        monkeypatch.setattr(places, "_boot_id", lambda: "next boot")
    elif cause == "damage":
        record.write_bytes(record.read_bytes().replace(b"p/changed", b"p/chanGed"))
    elif cause == "torn line":
        record.write_bytes(record.read_bytes() + b'1234 {"ba')
    (copy.root / "p/missing").unlink()
    write(copy.root, {"p/changed": "half"})
    open_copy()
    in_doubt = {"p/missing": "0", "p/changed": "0", "p/changed.conflict-ann": "half"}
    assert saved(notes) == (in_doubt if cause in ("power cut", "damage") else {"p/changed": "half"})


def test_processes_share_a_journal_that_is_written_anew(notes, open_copy, monkeypatch):
    monkeypatch.setattr(journal, "_SLACK", 0)
    copies = [open_copy(), open_copy()]
    for number in range(8):
        write(copies[0].root, {"p/a": str(number)})
        sync(copies[number % 2])
    assert saved(notes) == {"p/a": "7"}
    assert (copies[0].root.parent / "sync/journal").read_bytes().count(b"\n") < 8


def test_a_file_that_does_not_fit_on_the_disk_is_listed_and_not_deleted(notes, open_copy):
    put(notes, {"p/a": "0"})
    copy = open_copy()
    put(notes, {"p/a": "1", "p/b": "1"})

    def create(path):
        raise OSError(errno.ENOSPC, "No space left on device")

    copy.sides.disk.create = create
    missing = {each.path: each.reason for each in sync(copy).status().missing}
    assert missing == dict.fromkeys(["p/a", "p/b"], "the disk of the worker is full")
    assert (on_disk(copy.root), saved(notes)) == ({"p/a": "0"}, {"p/a": "1", "p/b": "1"})
    del copy.sides.disk.create
    copy.receiver.look_again(at_all=False)
    assert (on_disk(sync(copy).root), copy.status().missing) == (saved(notes), [])


def test_without_exchange_and_leases_files_wait_longer(notes, open_copy, monkeypatch):
    monkeypatch.setattr(disk, "probe_disk", lambda folder: (False, False))
    monkeypatch.setattr(disk, "renameat2", None)
    put(notes, {"p/a": "0"})
    copy, later = open_copy(), [0]
    clock = type("Clock", (), {"now": lambda _, now=disk._CLOCK.now: now() + later[0]})
    monkeypatch.setattr(disk, "_CLOCK", clock())
    monkeypatch.setattr(copy.sides.clock, "now", clock().now)
    write(copy.root, {"p/new": "1"})
    with (copy.root / "p/a").open("a") as file:
        put(notes, {"p/a": "page"})
        assert kept(sync(copy))["p/new"] == "it has changed in the last 10 s"
        later[0] = 3_600_000
        assert synced(copy, notes) == {"p/a": "page", "p/new": "1"}
        file.write(" late")
    assert synced(copy, notes)["p/a.conflict-ann"] == "0 late"
    put(notes, {"p/a": "again"})
    assert len(os.listdir(sync(copy).root.parent / "sync/aside")) == 1
    later[0] += disk.LONG_GRACE_MS + 1
    assert os.listdir(sync(copy).root.parent / "sync/aside") == []


def test_a_folder_of_the_user_is_the_copy_of_the_notes_below_a_name(notes, tmp_path):
    folder = tmp_path / "checkout"
    write(folder, {"a": "mine", "same": "=", "sub/b": "1", ".git/HEAD": ""})
    put(notes, {"p/a": "theirs", "p/same": "=", "other/x": ""})
    assert list_upload(folder).files == [("a", 4), ("same", 1), ("sub/b", 1)]
    with folder_copy(folder, "p", notes.sync, "ann") as copy:
        expected = {"p/a": "theirs", "p/a.conflict-ann": "mine", "p/same": "=", "p/sub/b": "1"}
        assert synced(copy, notes) == expected | {"other/x": ""}
        assert (copy.local("p/sub"), copy.note_path(folder / "sub")) == (folder / "sub", "p/sub")
        notes.move("p/same", "other/same")
        assert not (sync(copy).root / "same").exists()
        notes.delete("p", all=True)
        assert (sync(copy).root / "sub/b").exists()
        assert "p/sub/b" in saved(notes)


def test_a_task_finds_nothing_of_the_attempt_before(notes, tmp_path):
    files = {"p/a": "0", "p/d/b": "0", "p/e/c": "0"}
    put(notes, files)
    with task_copy(tmp_path, "w", "p/n.ipynb", notes.sync) as first:
        with task_copy(tmp_path, "w", "p/n.ipynb", notes.sync) as second:
            assert second.folder != first.folder
        write(first.folder, {"a": "1", "new/x": "", ".git/HEAD": "", ".grampusignore": "e"})
        write(first.copy.private, {"environment": ""})
        shutil.rmtree(first.folder / "d")
        (first.folder / "d").symlink_to(second.folder / "d")
        assert first.changed() == ["p/.grampusignore", "p/a", "p/d", "p/new/x"]
    with task_copy(tmp_path, "w", "p/n.ipynb", notes.sync) as again:
        assert (again.folder, again.changed()) == (first.folder, [])
        assert on_disk(again.copy.root) == saved(notes) == files
        assert sorted(os.listdir(again.folder)) == ["a", "d", "e"]
        assert on_disk(again.copy.private) == {"environment": ""}


def test_a_task_replaces_saves_of_runs_but_not_of_people(notes, tmp_path, monkeypatch):
    monkeypatch.setattr(task_module, "_RETRY_S", 0)
    put(notes, dict.fromkeys(["p/of_run", "p/of_person", "p/gone", "p/huge"], "0"))
    with task_copy(tmp_path, "w", "p/n.ipynb", store := PerThread(lambda: notes.sync)) as task:
        with task_copy(tmp_path, "w", "p/n.ipynb", notes.sync) as other:
            write(other.folder, {"of_run": "other", "more": "other"})
            assert other.send().saved == ["p/more", "p/of_run"]
        put(notes, {"p/of_person": "page"})
        write(task.folder, {"of_run": "task", "of_person": "task"})
        (task.folder / "gone").unlink()
        os.truncate(task.folder / "huge", note_path.FILE_LIMIT + 1)

        def change_without_answer(*arguments, **options):
            del store.change
            store.change(*arguments, **options)
            raise ServerUnreachable("no answer")

        store.change = change_without_answer
        sent = task.send()
    assert [_plain(path) for path in sent.saved] == ["p/of_person.conflict-run", "p/of_run"]
    assert (sent.deleted, sent.outdated, len(sent.conflicts)) == (["p/gone"], ["p/huge"], 1)
    assert saved(notes) == {
        "p/of_run": "task", "p/of_person": "page", "p/of_person.conflict-run": "task",
        "p/more": "other", "p/huge": "0",
    }  # fmt: skip


def test_only_copies_that_can_be_restored_give_way_to_tasks(notes, tmp_path):
    put(notes, {"p/a": "0"})
    own = {"git": "p/.git/HEAD", "env": "p/.env", "unsent": "p/a", "venv": "p/.venv/pyvenv.cfg"}
    for person, path in (own | dict.fromkeys(("plain", "late"), "p/__pycache__/a")).items():
        with person_copy(tmp_path, person, notes.sync) as copy:
            copy.include("p/n.ipynb")
            write(sync(copy).root, {path: "1"})
    idle = asyncio.run(NotebookCopies(tmp_path).list_idle())
    assert [each.key.name for each in idle] == ["late", "plain"]
    write(copy.root, {"p/new": "written after the listing"})
    for each in idle:
        asyncio.run(each.drop())
    assert {each.path.name for each in cleanup.list_copies(tmp_path)} == {*own, "late"}


def test_unused_copies_are_removed_unless_they_have_something_of_their_own(notes, tmp_path):
    put(notes, {"p/a": "0"})
    own = {"plain": "p/__pycache__/a", "git": "p/.git/HEAD", "env": "p/.env", "unsent": "p/a"}
    for person, path in own.items():
        with person_copy(tmp_path, person, notes.sync) as copy:
            copy.include("p/n.ipynb")
            write(sync(copy).root, {path: "1"})
    with task_copy(tmp_path, "w", "p/n.ipynb", notes.sync) as task:
        write(task.folder, {"dropped": ""})
    with person_copy(tmp_path, "open", notes.sync) as copy:
        now = copy.sides.clock.now()
        assert cleanup.remove_unused(tmp_path, now + cleanup.UNUSED_MS - 600_000) == []
        removed = cleanup.remove_unused(tmp_path, now + cleanup.UNUSED_MS + 600_000)
        assert removed == ["people/plain", "workflows/w"]
        assert [(c.owner, c.is_in_use, c.only_here) for c in cleanup.list_copies(tmp_path)] == [
            ("people/env", False, ["p/.env"]), ("people/git", False, ["p/.git"]),
            ("people/open", True, []), ("people/unsent", False, ["p/a"]),
        ]  # fmt: skip
        with pytest.raises(Refused, match="in use"):
            cleanup.remove_copy(copy.root.parent)


class SlowStore:
    """Holds back the requests that are named in `slow`, until `go` is set."""

    def __init__(self, store):
        self._store, self.slow, self.go, self.is_held = (
            store,
            "",
            threading.Event(),
            threading.Event(),
        )

    def __getattr__(self, name):
        if name == self.slow:
            self.is_held.set()
            assert self.go.wait(60)
        return getattr(self._store, name)


@pytest.fixture
def kept_copy(notes, tmp_path, monkeypatch):
    monkeypatch.setattr(keeper, "ANSWER_WITHIN_S", 0.05)
    clients = ExitStack()
    store = SlowStore(PerThread(lambda: clients.enter_context(Client()).notes.sync))
    copy = person_copy(tmp_path, "ann", store)
    copy.include("p/n.ipynb")
    running = Keeper(sync(copy))
    running.start()
    yield running, copy, store
    store.go.set()
    running.stop()
    clients.close()


def test_cells_run_without_an_answer_and_the_status_says_since_when(kept_copy):
    running, copy, store = kept_copy
    store.slow = "changes"

    async def cells():
        await running.before_cell()
        assert copy.status().problem == "no server responds"
        with pytest.raises(StopIteration):  # The next one does not wait at all.
            running.before_cell().send(None)
        store.go.set()
        while copy.status().unsaved_since is not None:  # noqa: ASYNC110
            await asyncio.sleep(0.01)

    asyncio.run(cells())


def test_a_cell_waits_for_a_download_until_it_is_interrupted(notes, kept_copy, monkeypatch):
    running, copy, store = kept_copy
    store.slow = "download"
    put(notes, {"p/large": "x" * (disk.SMALL_FILE + 1)})
    running.scan_soon()
    assert store.is_held.wait(60)

    async def cells():
        first, second = (asyncio.ensure_future(running.before_cell()) for _ in range(2))
        await asyncio.sleep(0.2)
        assert (first.done(), copy.status().download.files) == (False, 1)
        running.stop_waiting()
        await asyncio.gather(first, second)

    asyncio.run(cells())
    write(copy.root, {"p/last": "1"})
    store.go.set()
    running.stop()
    assert on_disk(copy.root).keys() == saved(notes).keys() == {"p/large", "p/last"}


def test_no_edit_is_lost_in_a_race_with_kills(shared_notes, notes, tmp_path):
    outcome = race(shared_notes, tmp_path, seconds=4)
    assert (outcome.lost, outcome.are_equal) == ([], True)
    assert min(outcome.of_program, outcome.of_person, outcome.conflicts) > 0
