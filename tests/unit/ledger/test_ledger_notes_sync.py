"""What working copies change in the notes, and what they are told about them."""

from __future__ import annotations

import pytest

from grampus.domain.note_sync import Move
from grampus.ledger.notes import history, queries, sync_apply, sync_queries, versions_kept
from grampus.ledger.notes.commands import (
    ANY,
    AddNotePiece,
    ChangeNotes,
    DeleteNote,
    ForgetNotes,
    FreeNoteSpace,
    MakeFolder,
    MoveNote,
    NoteEdit,
    SaveNote,
)
from grampus.ledger.notes.pieces import KEEP_UPLOAD_MS
from grampus.ledger.runs.commands import Refusal, Retain
from tests.support.worlds.runs_book import Book, released_blobs


def hash_of(text):
    return text.ljust(64, ".")


def save(path, text, seen=0, executable=False):
    return NoteEdit(path, "save", seen, hash_of(text), len(text), executable)


def delete(path, seen=0):
    return NoteEdit(path, "delete", seen, "", 0, False)


class Notes(Book):
    def __init__(self, version=None):
        super().__init__(version=version)

    def type(self, path, text, at=1):
        """Saves as a person, and returns the revision."""
        return self.do(SaveNote(at, path, hash_of(text), len(text), ANY, "", "ann"))[1]

    def change(self, *edits, by="ann", by_run=False, limit=10**9, at=1):
        return self.do(ChangeNotes(at, edits, by, by_run, limit))

    def outcomes(self, *edits, **options):
        return [result[0] for result in self.change(*edits, **options)]

    def write(self, path, text, **options):
        """Saves as a program that has seen the newest version."""
        found = queries.find_note(self.queries, path)
        edit = save(path, text, found.revision if found else 0)
        assert self.outcomes(edit, **options) == ["done"]

    def versions(self, path):
        return [each.hash.rstrip(".") for each in queries.note_history(self.queries, path)]

    def ask(self, folder, cursor="", history="h"):
        return sync_queries.folder_changes(self.queries, folder, cursor, history)

    @property
    def size(self):
        return sync_queries.notes_size(self.queries)


def paths(answer):
    return [entry.path for entry in answer.entries]


def test_each_edit_has_its_own_condition_and_answer():
    book = Notes()
    first = book.type("p/a", "one")
    newer = book.type("p/a", "two")
    book.type("p/full/x", "x")
    edits = (
        save("p/a", "mine", first),
        save("p/new/b", "b"),
        save("p/a", "mine"),
        save("p/gone", "mine", first),
        save("p/a/below", "c"),
        save("p/full", "c"),
        delete("p/a", first),
        delete("p/full"),
        delete("p/never", first),
        NoteEdit("p/empty", "folder", 0, "", 0, False),
        NoteEdit("p/a", "folder", 0, "", 0, False),
    )
    results = book.change(*edits)
    assert [result[0] for result in results] == [
        "conflict", "done", "conflict", "conflict", "blocked", "blocked", "conflict", "blocked",
        "done", "done", "blocked",
    ]  # fmt: skip
    cursor = book.ask("").cursor
    assert book.change(*edits) == results
    assert book.ask("").cursor == cursor
    assert (
        book.outcomes(delete("p/a", newer), save("p/a/b", "b"), delete("p/empty")) == ["done"] * 3
    )
    assert paths(book.ask("p")) == ["p", "p/a", "p/a/b", "p/full", "p/full/x", "p/new", "p/new/b"]


def test_a_run_replaces_only_what_runs_have_saved():
    book = Notes()
    book.type("person", "x")
    book.write("copy", "x")
    book.write("run", "x", by_run=True)
    edits = [save(path, "new") for path in ("person", "copy", "run")]
    assert book.outcomes(*edits) == ["conflict"] * 3
    assert book.outcomes(*edits, by_run=True) == ["conflict", "conflict", "done"]
    book.type("run", "corrected")
    assert book.outcomes(save("run", "newer"), by_run=True) == ["conflict"]


def test_the_executable_bit_is_reported_and_survives_a_save_in_the_page():
    book = Notes()
    revision = book.type("run.sh", "x")
    cursor = book.ask("").cursor
    book.change(save("run.sh", "x", revision, executable=True))
    (entry,) = book.ask("", cursor).entries
    assert (entry.executable, entry.revision, entry.by_program) == (True, revision, False)
    book.type("run.sh", "y")
    assert book.ask("", cursor).entries[0].executable


def test_programs_do_not_push_the_version_of_a_person_out_of_the_history():
    book = Notes()
    book.type("n", "typed")
    book.write("n", "bob", by="bob")
    for number in range(60):
        book.write("n", f"loop {number}")
    for number in range(5):
        book.write("n", f"run {number}", by=f"run {number}", by_run=True)
    kept = ["run 4", "run 3", "run 2", "loop 59", "loop 58", "loop 57", "bob", "typed"]
    assert book.versions("n") == kept
    assert book.size == len("".join(kept))
    released = released_blobs(book.queries, 1)
    assert len(released) == 59
    assert not set(released) & set(map(hash_of, kept))


def test_a_blob_is_not_released_while_another_note_has_it():
    book = Notes()
    book.write("other", "shared")
    for text in ("shared", "1", "2", "3"):
        book.write("n", text)
    assert book.versions("n") == ["3", "2", "1"]
    assert released_blobs(book.queries, 1) == []
    assert book.size == len("shared123")


def test_the_limit_for_programs_does_not_apply_to_the_versions_of_a_person():
    book, texts = Notes(), list("12345")
    for text in texts:
        book.type("n", text)
    assert book.versions("n") == texts[::-1]


def test_versions_of_programs_do_not_count_against_the_limit_for_people(monkeypatch):
    monkeypatch.setattr(versions_kept, "KEEP_NEWEST", 1)
    monkeypatch.setattr(versions_kept, "KEEP_DAYS", 0)
    book = Notes()
    book.type("n", "typed")
    book.write("n", "written")
    assert book.versions("n") == ["written", "typed"]


def test_what_programs_have_deleted_is_forgotten_first(monkeypatch):
    monkeypatch.setattr(history, "MAX_DELETED", 2)
    book = Notes()
    book.type("typed", "x")
    book.write("typed", "rewritten")
    book.do(DeleteNote(1, "typed", ANY, False, "ann"))
    for number in range(3):
        ((_, revision, *_),) = book.change(save(f"t{number}", "x"))
        book.change(delete(f"t{number}", revision), at=2 + number)
    assert [view.path for view, _ in queries.list_deleted(book.queries, 9)] == ["t2", "typed"]


def test_programs_stop_at_their_limits(monkeypatch):
    monkeypatch.setattr(sync_apply, "MAX_NOTES_OF_PROGRAMS", 4)
    book = Notes()
    edits = save("a", "123456"), save("b", "abcdef"), save("same", "123456"), save("c", "1234")
    assert book.outcomes(*edits, limit=10) == ["done", "full", "done", "done"]
    assert book.outcomes(save("d/e", "1"), save("d", "1"), save("f", "1")) == [
        "full",
        "done",
        "full",
    ]
    book.type("f", "1")


def test_deleted_notes_make_room_only_if_that_is_enough():
    book = Notes()
    book.type("typed", "123")
    book.write("written", "12345")
    book.write("stays", "1234567")
    book.do(DeleteNote(1, "typed", ANY, False, "ann"))
    book.do(DeleteNote(2, "written", ANY, False, "ann"))
    assert not book.do(FreeNoteSpace(3, 9, False))
    assert not book.do(FreeNoteSpace(3, 6, True))
    assert book.size == 15
    assert book.do(FreeNoteSpace(3, 10, True))
    assert (book.versions("typed"), book.versions("written")) == (["123"], [])
    book.do(ForgetNotes(4, 4))
    assert book.size == 7


def test_the_question_names_only_what_has_changed_below_the_folder():
    book = Notes()
    for path in ("p/a", "p/b", "p/c", "p0/a", "p.txt"):
        book.type(path, "x")
    first = book.ask("p")
    assert (first.whole, paths(first)) == (True, ["p", "p/a", "p/b", "p/c"])
    same = book.ask("p", first.cursor)
    assert (same.whole, same.entries, same.cursor) == (False, (), first.cursor)
    book.type("p/a", "y")
    book.type("p0/a", "y")
    book.do(DeleteNote(1, "p/b", ANY, False, "ann"))
    book.do(MakeFolder(1, "p/new", "ann"))
    book.do(MoveNote(1, "p0", "q", "ann"))
    answer = book.ask("p", first.cursor)
    assert (answer.whole, paths(answer), answer.gone) == (False, ["p/a", "p/new"], ("p/b",))


def test_moves_are_told_as_moves_and_deleted_folders_by_a_whole_listing():
    book = Notes()
    book.type("top/p/sub/a", "x")
    cursor = book.ask("top/p").cursor
    moves = Move("top/p/sub/a", "top/p/sub/b"), Move("top", "mid"), Move("mid/p", "end")
    for move in moves:
        book.do(MoveNote(1, move.was, move.path, "ann"))
    answer = book.ask("top/p", cursor)
    assert (answer.moves, answer.whole, answer.entries) == (moves, True, ())
    book.do(DeleteNote(1, "end/sub", ANY, True, "ann"))
    book.type("end/sub/c", "x")
    answer = book.ask("end", answer.cursor)
    assert (answer.whole, paths(answer)) == (True, ["end", "end/sub", "end/sub/c"])


def test_deleted_events_give_a_whole_listing_without_doubt():
    book = Notes()
    book.type("a", "x", at=1)
    cursor = book.ask("").cursor
    book.do(Retain(5, 2, 1, 0))
    assert not book.ask("", cursor).whole
    book.type("b", "x", at=3)
    book.do(Retain(5, 4, 1, 0))
    answer = book.ask("", cursor)
    assert (answer.whole, answer.restored, paths(answer)) == (True, False, ["a", "b"])


@pytest.mark.parametrize("later_saves", [0, 1, 3])
def test_a_ledger_that_was_put_back_is_noticed(later_saves):
    book, backup = Notes(), Notes()
    for each in (book, backup):
        each.type("a", "x", at=1)
    book.type("b", "x", at=2)
    for number in range(later_saves):
        backup.type(f"c{number}", "x", at=3)
    cursor = book.ask("").cursor
    for answer in (backup.ask("", cursor), book.ask("", cursor, "other"), book.ask("", "h.x.y")):
        assert (answer.restored, answer.whole) == (True, True)


def test_a_folder_with_thousands_of_files_is_moved_and_deleted():
    book = Notes()
    book.change(*(save(f"many/{number}", "x") for number in range(1500)))
    assert book.do(MoveNote(1, "many", "moved", "ann")) == 1501
    assert book.do(DeleteNote(1, "moved", ANY, True, "ann")) == 1501


def test_the_pieces_of_an_upload_come_in_order_and_are_released():
    book = Notes()

    def add(upload, number, text, at=1):
        return book.do(AddNotePiece(at, upload, number, text, len(text)))

    assert isinstance(add("u", 2, "b"), Refusal)
    add("u", 1, "old")
    add("u", 1, "a")
    add("left", 1, "x")
    assert isinstance(add("u", 3, "c"), Refusal)
    assert add("u", 2, "b") == add("u", 2, "b")
    assert isinstance(add("u", 2, "other"), Refusal)
    assert released_blobs(book.queries, 1) == ["old"]
    assert add("u", -1, "cc") == add("u", -1, "cc") == [("a", 1), ("b", 1), ("cc", 2)]
    assert isinstance(add("u", -1, "other"), Refusal)
    assert released_blobs(book.queries, 1) == ["a", "b", "cc", "old"]
    add("later", 1, "y", at=2 * KEEP_UPLOAD_MS)
    assert released_blobs(book.queries, 2 * KEEP_UPLOAD_MS) == ["x"]
    assert isinstance(add("left", 2, "z"), Refusal)
