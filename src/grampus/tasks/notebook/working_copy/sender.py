"""Finds what programs have changed on the disk, and saves it as notes."""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Iterable, Mapping

from msgspec.structs import replace

from grampus.domain.copy_status import MAX_LISTED, Question, Replaced
from grampus.domain.note_path import folder_of, is_within
from grampus.domain.note_sync import MAX_BATCH, MAX_BATCH_BYTES, Edit, EditResult, Entry
from grampus.errors import InvalidInput, Lagging, NotAdmitted, Overloaded, Refused, TooLarge
from grampus.tasks.notebook.working_copy import rules
from grampus.tasks.notebook.working_copy.disk import (
    FILE,
    FOLDER,
    NOT_QUIET,
    SMALL_FILE,
    Content,
    describe,
)
from grampus.tasks.notebook.working_copy.receiver import Receiver
from grampus.tasks.notebook.working_copy.rules import parents
from grampus.tasks.notebook.working_copy.scan import Scan, scan_files
from grampus.tasks.notebook.working_copy.sides import Sides
from grampus.tasks.notebook.working_copy.state import LEFT_OVER, Base, Stamp, Update

NOT_SAVED = "it is not saved yet"
CROWDED = f"programs have made more than {rules.MAX_MADE_FILES:,} files in this folder"
#: Maximum number of scans in one push. A conflict, or a file that has become a folder, takes two.
_MAX_ROUNDS = 5
#: More deletions wait until a second scan agrees, because `rm -r` may still be running.
_FEW_DELETIONS, _SECOND_SCAN_S = 10, 0.2
#: A file that the servers have refused is tried again after this long, in ms, unless it changes.
_REFUSED_FOR_MS = 30_000


class Sender:
    """The direction from the disk to the notes."""

    def __init__(self, sides: Sides, receiver: Receiver, *, by_run: bool = False) -> None:
        """With `by_run`, saves replace what other runs have saved."""
        self._sides, self._receiver, self._by_run = sides, receiver, by_run
        self.scan = Scan()
        #: Files that are only on this disk, with the reason.
        self.kept: dict[str, str] = {}
        #: See `rules.crowded_folders`.
        self.crowded: dict[str, str] = {}
        #: With `by_run`, the files that were saved.
        self.saved: set[str] = set()
        self.question: Question | None = None
        #: Seconds of processor time that the last scan took, without reading files.
        self.scan_cost = self._reading = 0.0
        #: Number of changes of notes.
        self.changes = 0
        #: Files that the person has agreed to delete, and all that the question is about.
        self.agreed: set[str] = set()
        self.held: set[str] = set()
        #: When a file may be sent again, by `Clock.ticks`.
        self._not_before: dict[str, int] = {}
        self._refused: dict[str, tuple[Stamp | None, int, str]] = {}
        self._new_hashes = Counter[str]()
        self._gone: set[str] = set()
        self._is_unfinished = False

    def push(self, *, is_last: bool = False) -> None:
        """Sends all changes. The last push also sends files that were sent a moment ago."""
        with self._sides.journal.holding("sending"):
            now = self._sides.clock.ticks()
            self._not_before = {p: at for p, at in self._not_before.items() if at > now}
            self._refused = {p: each for p, each in self._refused.items() if each[1] > now}
            if is_last:
                self._not_before, self._refused = {}, {}
            for _ in range(_MAX_ROUNDS):
                self._is_unfinished = False
                self._send_changes()
                if self._sides.forced:
                    self._receiver.pull()
                if not self._is_unfinished:
                    break

    def has_waiting(self) -> bool:
        """Returns True if a file can be sent soon without anybody doing something."""
        return not {NOT_SAVED, NOT_QUIET}.isdisjoint(self.kept.values())

    def find_changes(self) -> tuple[dict[str, Base], list[str], list[str]]:
        """Scans the disk. Returns the base, the files that differ from it, and what is gone."""
        sides, rules_before = self._sides, self.scan.rules
        self.scan = scan = scan_files(sides.disk, sides.top, sides.state.notes)
        with sides.locked() as state:
            base, doubts = state.base.copy(), set(state.doubts)
        if scan.rules != rules_before:
            self._receiver.look_again(at_all=True)
        changed, update = [], Update()
        for path, stamp in scan.files.items():
            known = base.get(path)
            if known is not None and known.stamp == stamp:
                continue
            if known is None or known.size != stamp[1] or known.is_folder:
                changed.append(path)
            elif (same := self._unchanged(path, known)) is None:
                changed.append(path)
            elif same != known:
                update.base[path] = same
        gone = []
        for path, known in base.items():
            if path in (scan.folders if known.is_folder else scan.files):
                continue
            above = (path, *parents(path))
            if known.revision == LEFT_OVER or any(each in scan.excluded for each in above):
                update.base[path] = None
            elif not any(each in scan.kept for each in above):
                gone.append(path)
        self.kept = scan.kept | dict.fromkeys(changed, NOT_SAVED)
        if update.base:
            with sides.locked() as state:
                update.base = {p: b for p, b in update.base.items() if state.base.get(p) == base[p]}
                sides.journal.record(update)
        return base, [path for path in changed if path not in doubts], gone

    def _unchanged(self, path: str, base: Base) -> Base | None:
        """Returns the base with the present stamp of the file, or None if the file differs."""
        if path in self._not_before and base.stamp is not None and base.size > SMALL_FILE:
            return None  # It is read when it is due, and not at each scan until then.
        began = time.thread_time()
        try:
            content = self._sides.disk.read(path)
        except OSError:
            return None
        finally:
            self._reading += time.thread_time() - began
        is_same = (content.hash, content.executable) == (base.hash, base.executable)
        return replace(base, stamp=content.stamp) if is_same else None

    def _send_changes(self) -> None:
        sides = self._sides
        with sides.locked():
            sides.examine_aside()
        began, self._reading = time.thread_time(), 0.0
        base, changed, gone = self.find_changes()
        folders = sorted(self.scan.folders - base.keys() - {""})
        # The outcome of earlier saves has to be known, and that these are the notes of the base.
        is_unsure = sides.state.tried or self._receiver.first_revision is None
        if is_unsure and not self._by_run:
            self._receiver.pull()
            self._is_unfinished = True
            return
        new = [path for path in changed if path not in base]
        self.crowded = crowded = rules.crowded_folders(new + folders, base, sides.top)
        for path in new:
            if folder_of(path) in crowded:
                self.kept[path] = CROWDED
        self.scan_cost = time.thread_time() - began - self._reading
        folders = [path for path in folders if not {path, folder_of(path)} & crowded.keys()]
        folders = [path for path in folders if self._is_due(path, base)]
        for start in range(0, len(folders), MAX_BATCH):
            self._commit([Edit(p, "folder") for p in folders[start : start + MAX_BATCH]], base, {})
        files = [p for p in changed if self.kept[p] != CROWDED and self._is_due(p, base)]
        self._save(sorted(files, key=lambda path: self.scan.files[path][1] > SMALL_FILE), base)
        self._delete(gone, base)

    def _is_due(self, path: str, base: Mapping[str, Base]) -> bool:
        """Returns True if a new or changed file or folder is to be sent now."""
        state, stamp = self._sides.state, self.scan.files.get(path)
        known, refused = base.get(path), self._refused.get(path)
        if known is not None and known.is_folder:
            return False  # It follows when the folder has been deleted.
        if stamp is not None and (reason := rules.why_never_sent(path, stamp[1])):
            self.kept[path] = reason
        elif refused is not None and refused[0] == stamp:
            self.kept[path] = refused[2]
        elif path in self._receiver.missing or path in state.doubts:
            pass
        elif known is None and path in state.notes and not (self._by_run and stamp):
            if not self._by_run:
                self._ask_for(path)
        else:
            return path not in self._not_before
        return False

    def _ask_for(self, path: str) -> None:
        """Has the disk follow the note at a path, and those in the place of its folders."""
        above = (each for each in (path, *parents(path)) if is_within(each, self._sides.top))
        self._sides.forced.update(above)
        self._is_unfinished = True

    def _save(self, paths: Iterable[str], base: Mapping[str, Base]) -> None:
        batch: dict[str, Content] = {}
        size = 0
        for path in paths:
            try:
                content = self._sides.disk.read(path)
            except FileNotFoundError:
                del self.kept[path]
                continue
            except OSError as error:
                self.kept[path] = describe(error)
                continue
            size += content.size
            if len(batch) == MAX_BATCH or size > MAX_BATCH_BYTES // 2 or content.data is None:
                self._upload(batch, base)
                self._sides.on_progress()
                batch, size = {}, content.size
            batch[path] = content
        self._upload(batch, base)

    def _upload(self, batch: dict[str, Content], base: Mapping[str, Base]) -> None:
        """Sends the bytes of files without the lock, and then saves them."""
        sides = self._sides
        try:
            if small := [each.data for each in batch.values() if each.data is not None]:
                sides.store.upload_many(small)
            for path, content in batch.items():
                if content.data is None:
                    with sides.disk.open(path) as file:
                        if sides.store.upload(file)[0] != content.hash:
                            return
        except (NotAdmitted, Overloaded, Lagging):
            raise
        except (InvalidInput, OSError):
            return  # The file has changed meanwhile.
        except (Refused, TooLarge) as error:
            for path in batch:
                self._refuse(path, str(error))
            return
        edits = [
            Edit(path, "save", _seen(base.get(path)), each.hash, each.size, each.executable)
            for path, each in batch.items()
        ]
        self._commit(edits, base, batch)

    def _delete(self, gone: list[str], base: Mapping[str, Base]) -> None:
        sides, before, self._gone = self._sides, self._gone, set(gone)
        if sides.disk.has_writers and len(self._gone - before) > _FEW_DELETIONS:
            sides.disk.pause(_SECOND_SCAN_S)
            self._is_unfinished = True
            return
        with sides.locked() as state:
            gone = [path for path in gone if state.base.get(path) == base[path]]
            agreed = self.agreed.copy()
            held = self._hold_back([path for path in gone if path not in agreed])
        # A folder is deleted after its content.
        edits = [Edit(p, "delete", _seen(base[p])) for p in sorted(set(gone) - held, reverse=True)]
        edits = [each for each in edits if each.path != sides.top]
        for start in range(0, len(edits), MAX_BATCH):
            self._commit(edits[start : start + MAX_BATCH], base, {})
        self.agreed -= agreed
        self._new_hashes.clear()

    def _hold_back(self, gone: list[str]) -> set[str]:
        """Sets `question`, and returns the deletions that have to wait for an answer."""
        sides, state = self._sides, self._sides.state
        self.question, held, update = None, set[str](), Update(lost=dict.fromkeys(state.lost))
        for project in rules.projects_in(state.base, sides.top) if gone else ():
            is_lost = project in state.lost or sides.disk.look(project) is None
            if question := rules.question_for(project, is_lost, gone, state.base, self._new_hashes):
                held.update(path for path in gone if is_within(path, project))
                # It stays open even if new files make the missing ones a minority.
                update.lost[project] = True
                if self.question is None:
                    self.question, self.held = question, held.copy()
        if update.lost != state.lost:
            sides.journal.record(update)
        return held

    def _commit(
        self, edits: list[Edit], base: Mapping[str, Base], contents: Mapping[str, Content]
    ) -> None:
        """Sends edits that were made from `base`, unless the copy has changed at their paths."""
        if not edits:
            return
        sides = self._sides
        with sides.locked() as state:
            valid = [each for each in edits if self._still_holds(each, base.get(each.path))]
            self._is_unfinished |= len(valid) < len(edits)
            if not valid:
                return
            tried = {each.path: each.hash for each in valid if each.action != "folder"}
            sides.journal.record(Update(tried={**tried}))
            results = sides.store.change(valid, author=sides.author, by_run=self._by_run)
            update = Update(tried=dict.fromkeys(tried))
            for edit, result in zip(valid, results, strict=True):
                if result.outcome == "done":
                    self._note_done(edit, result, contents.get(edit.path), update)
                else:
                    self._note_refusal(edit, result, update)
            if update.replaced:
                update.replaced = (
                    dict.fromkeys(list(state.replaced)[:-MAX_LISTED]) | update.replaced
                )
            sides.journal.record(update)

    def _still_holds(self, edit: Edit, base: Base | None) -> bool:
        state = self._sides.state
        now = state.base.get(edit.path)
        if edit.path in state.doubts or (now and (now.revision, now.hash)) != (
            base and (base.revision, base.hash)
        ):
            return False
        found = self._sides.disk.look(edit.path)
        if edit.action != "delete":
            return found is not None and found.kind == (FILE if edit.action == "save" else FOLDER)
        return found is None or found.kind == (FILE if base and base.is_folder else FOLDER)

    def _note_done(
        self, edit: Edit, result: EditResult, content: Content | None, update: Update
    ) -> None:
        sides, path = self._sides, edit.path
        old, known = sides.state.notes.get(path), sides.state.base.get(path)
        self.changes += 1
        if edit.action == "delete":
            update.notes[path] = update.base[path] = None
            # Something of the other kind may wait for this name.
            self._is_unfinished |= path in self.scan.files or path in self.scan.folders
            return
        update.notes[path] = note = Entry(
            path, result.revision, edit.hash, edit.size, edit.executable, sides.author,
            result.version, by_program=True,
        )  # fmt: skip
        update.base[path] = rules.base_of(note)
        self.kept.pop(path, None)
        if content is None:
            return
        if self._by_run:
            self.saved.add(path)
        is_made = known is None or known.is_made
        update.base[path] = replace(rules.base_of(note), stamp=content.stamp, is_made=is_made)
        self._not_before[path] = sides.clock.ticks() + rules.resend_after(edit.size)
        if known is None:
            self._new_hashes[edit.hash] += 1
        # Only a save that was made while this copy was open can come from an open editor.
        since = self._receiver.first_revision or 0
        if (
            old is not None
            and not old.by_program
            and old.revision > since
            and old.hash != edit.hash
        ):
            update.replaced[path] = Replaced(path, old.version, old.author)

    def _note_refusal(self, edit: Edit, result: EditResult, update: Update) -> None:
        path, state = edit.path, self._sides.state
        if result.outcome in ("invalid", "full"):
            self._refuse(path, result.reason)
        elif result.outcome == "no-blob":
            self._is_unfinished = True
        elif edit.action == "delete" and state.base[path].is_folder:
            update.base[path] = None  # It has notes that this copy has not seen.
            self._is_unfinished |= path in self.scan.files
        else:
            self._ask_for(path)

    def _refuse(self, path: str, reason: str) -> None:
        until = self._sides.clock.ticks() + _REFUSED_FOR_MS
        self._refused[path] = (self.scan.files.get(path), until, reason)
        self.kept[path] = reason


def _seen(base: Base | None) -> int:
    return 0 if base is None else base.revision
