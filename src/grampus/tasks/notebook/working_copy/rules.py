"""Decides what a working copy does. This module does no I/O and reads no clock."""

from __future__ import annotations

import hashlib
import posixpath
import re
from collections import Counter
from collections.abc import Collection, Container, Iterable, Iterator, Mapping
from enum import Enum, auto

from msgspec.structs import replace

from grampus.domain.copy_status import Question
from grampus.domain.credential_files import find_credentials
from grampus.domain.note_path import (
    NAME_LIMIT,
    area_of,
    folder_of,
    is_notebook,
    is_within,
    size_limit,
)
from grampus.domain.note_sync import Entry, FolderChanges, Move
from grampus.tasks.notebook.working_copy.state import NO_HASH, Base, State, Update

PROJECT_FILE = "pyproject.toml"
#: A folder in which programs make more files stays on the worker.
MAX_MADE_FILES = 5000
#: Up to this many files of a project are deleted without a question, even if they are most of it.
MAX_UNASKED = 100
_CONFLICT_MARK = re.compile(r"\.conflict-[^/]+?-\d{4}(-\d+)?")
_EMPTY = hashlib.sha256().hexdigest()


def join(folder: str, name: str) -> str:
    return f"{folder}/{name}" if folder else name


def parents(path: str) -> Iterator[str]:
    """Yields the folders above a path, the nearest first and "" last."""
    while path:
        path = folder_of(path)
        yield path


def moved(path: str, move: Move) -> str:
    return move.path + path[len(move.was) :] if is_within(path, move.was) else path


def project_of(note: str, notes: Container[str], in_team: bool = False) -> str:
    """Returns the nearest folder above a note that has a `pyproject.toml`, else "". In a team, it
    is at most the note's area, because other people's files lie beyond that."""
    top = area_of(folder_of(note)) if in_team else ""
    inner = (each for each in parents(note) if is_within(each, top))
    return next((each for each in inner if join(each, PROJECT_FILE) in notes), top)


class Step(Enum):
    """How the disk follows a note."""

    #: The disk stays as it is, and the path has no base any more.
    FORGET = auto()
    #: The disk stays as it is, and the note becomes its base.
    REBASE = auto()
    REMOVE = auto()
    MAKE_FOLDER = auto()
    FETCH = auto()


def step_for(state: State, path: str, author: str) -> Step:
    """Returns what to do at a path for which `State.differs` holds."""
    note, base, tried = state.notes.get(path), state.base.get(path), state.tried.get(path)
    if note is None:
        return Step.FORGET if tried == NO_HASH else Step.REMOVE
    if note.is_folder:
        return Step.MAKE_FOLDER
    # Once there are users, servers add the scope of a run to its name.
    is_own = note.hash == tried and author in (note.author, note.author.partition(" for ")[0])
    is_same = base is not None and base.hash == note.hash
    return Step.REBASE if is_own or is_same else Step.FETCH


def base_of(note: Entry) -> Base:
    return Base(note.revision, note.hash, note.size, note.executable)


def harmless_hashes(state: State, path: str) -> tuple[str, ...]:
    """Returns the hashes with which the file at `path` may be replaced without a conflict."""
    known = (each.hash for each in (state.base.get(path), state.notes.get(path)) if each)
    return tuple(dict.fromkeys([*state.doubts.get(path, ()), *known]))


def read_answer(state: State, answer: FolderChanges) -> Update:
    """Returns the update that brings the list of notes up to an answer."""
    listed = {entry.path: entry for entry in answer.entries}
    gone = state.notes.keys() - listed.keys() if answer.whole else answer.gone
    update = Update(cursor=answer.cursor, revision=answer.revision, notes=dict.fromkeys(gone))
    update.notes.update((p, each) for p, each in listed.items() if state.notes.get(p) != each)
    for user, note in state.homes.items():
        # If the note is still there, the move is older than this use of the copy.
        if answer.moves and note not in listed:
            for move in answer.moves:
                note = moved(note, move)
            update.homes[user] = note
    for path, tried in state.tried.items():
        # Apart from their own save, somebody else could later save the same bytes.
        now = update.notes.get(path, state.notes.get(path))
        if (NO_HASH if now is None else now.hash) != tried:
            update.tried[path] = None
    return update


def doubt(state: State, paths: Iterable[str]) -> Update:
    """Returns the update that is recorded before the disk is changed at these paths. If the process
    is killed then, whatever is there does not count as an edit of the note."""
    doubts = {path: harmless_hashes(state, path) for path in paths}
    return Update(doubts={**doubts}, base=dict.fromkeys(doubts), tried=dict.fromkeys(doubts))


def after_power_cut(state: State) -> Update:
    """Returns the update for a disk on which any file may be outdated, emptied or missing."""
    paths = [*state.base, *state.doubts]
    update = doubt(state, paths)
    update.doubts = {path: (*harmless_hashes(state, path), _EMPTY) for path in paths}
    update.tried = dict.fromkeys(state.tried)
    return update


def after_restore(state: State) -> Update:
    """Returns the update for notes that may never have had what the copy got from them."""
    return Update(
        base=dict.fromkeys(state.base),
        doubts=dict.fromkeys(state.doubts),
        tried=dict.fromkeys(state.tried),
        aside={name: replace(each, harmless=()) for name, each in state.aside.items()},
    )


def conflict_name(path: str, person: str, time: str, number: int) -> str:
    """Returns a name such as `data.conflict-anna-1412.csv`. `number` counts from 1."""
    stem, suffix = posixpath.splitext(posixpath.basename(path))
    mark = f".conflict-{person}-{time}" + (f"-{number}" if number > 1 else "")
    if len(suffix.encode()) > NAME_LIMIT // 4:
        stem, suffix = stem + suffix, ""
    room = NAME_LIMIT - len((mark + suffix).encode())
    return stem.encode()[:room].decode(errors="ignore") + mark + suffix


def why_never_sent(path: str, size: int) -> str:
    """Returns why a file must not become a note, or ""."""
    if find_credentials(_CONFLICT_MARK.sub("", path)):
        return "it usually holds credentials"
    if size > size_limit(path):
        return f"it is larger than {size_limit(path) >> 20} MiB"
    return ""


def crowded_folders(new: Collection[str], base: Mapping[str, Base], top: str) -> dict[str, str]:
    """Returns the folders whose `new` files are not sent, because programs have made too many. Each
    has the folder in which these were counted.

    Folders with a notebook somewhere below them count only their own files, so that the results of
    many notebooks do not add up."""
    if not new or len(new) + len(base) <= MAX_MADE_FILES:
        return {}
    direct = Counter(map(folder_of, (*new, *(path for path in base if base[path].is_made))))
    worked_in = {top, *parents(top)}
    worked_in.update(f for path in (*new, *base) if is_notebook(path) for f in parents(path))
    counts = direct.copy()
    for folder in list(direct):
        counts.update(dict.fromkeys(parents(folder), 0))
    crowded = set()
    for folder in sorted(counts, key=len, reverse=True):
        if counts[folder] > MAX_MADE_FILES:
            crowded.add(folder)
        elif folder not in worked_in and folder_of(folder) not in worked_in:
            counts[folder_of(folder)] += counts[folder]
    # A crowded folder that is worked in holds back its own files only.
    trees = crowded - worked_in
    inside = {folder: each for folder in direct for each in parents(folder) if each in trees}
    return {folder: folder for folder in crowded} | inside


def projects_in(base: Iterable[str], top: str) -> list[str]:
    """Returns `top` and the folders with a `pyproject.toml`, outer ones first."""
    name = f"/{PROJECT_FILE}"
    return sorted({top, *(folder_of(path) for path in base if path.endswith(name))})


def question_for(
    project: str, is_lost: bool, gone: Iterable[str], base: Mapping[str, Base], saved: Counter[str]
) -> Question | None:
    """Returns the question to ask before the `gone` files of a project are deleted, if one is due.
    `saved` counts the hashes of new notes: with these, a file was only renamed."""
    files = [base[path].hash for path in gone if is_within(path, project)]
    files = [each for each in files if each != NO_HASH]
    if files and is_lost:
        return Question(project, len(files))
    deleted = (Counter(files) - saved).total()
    if deleted <= MAX_UNASKED:
        return None
    total = sum(is_within(path, project) and not each.is_folder for path, each in base.items())
    return Question(project, len(files)) if 2 * deleted > total - saved.total() else None


def resend_after(size: int) -> int:
    """Returns the ms before a file of this size is sent again."""
    return 2000 + (size * 1000 >> 20)
