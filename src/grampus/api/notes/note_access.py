"""Applies the rules of `domain.access.notes` to a request.

Rule: what the caller may not read does not exist for them. When an admin reads in the home of
another user, the audit log has a row before they get the answer.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from shlex import quote
from typing import Annotated

from fastapi import Depends
from msgspec.structs import replace

from grampus.api.backend import Backend
from grampus.api.dependencies import TheCaller, TheState
from grampus.api.directory import Directory
from grampus.api.requests.recording import record
from grampus.domain.access.caller import NODE_USER, Caller, CallerKind
from grampus.domain.access.notes import NoteRights, home_of, owner_of_note, run_as_author
from grampus.domain.access.roles import ADMIN, Grant, Role
from grampus.domain.access.table import AccessTable
from grampus.domain.access.visible import Visible
from grampus.domain.note_path import HOME, SHARED, area_of
from grampus.domain.workflow import Notebook, Task, Workflow
from grampus.errors import Forbidden, NotFound, Refused
from grampus.ledger.access.queries import has_users, read_table
from grampus.ledger.notes.events import NoteChanged
from grampus.ledger.notes.queries import NoteView, find_note, list_deleted, list_notes
from grampus.ledger.notes.rights_queries import find_versions
from grampus.ledger.notes.sync_queries import sizes_of_versions
from grampus.ledger.runs.queries.queries import RunQueries

#: More deleted notes than this are not kept.
_MAX_DELETED = 10_000
#: Number of notes that are read at once for a list that leaves some of them out.
_PAGE = 1000


def note_rights(table: AccessTable, caller: Caller) -> NoteRights:
    if not table.has_users:
        return NoteRights((ADMIN,))
    if caller.kind is not CallerKind.TASK:
        home = caller.home if caller.user else NODE_USER
        return NoteRights(caller.grants, home, barred=caller.barred)
    if not caller.note:
        return NoteRights(())
    # Only the owner of a home, or an admin, can have applied a workflow that names a note in it.
    grants = tuple(Grant(Role.AUTHOR, each) for each in caller.patterns())
    return NoteRights(grants, caller.home, (area_of(caller.note),), caller.barred)


@dataclass(frozen=True, slots=True)
class NoteAccess:
    """The notes, as the caller of a request may use them."""

    backend: Backend
    caller: Caller
    table: AccessTable
    rights: NoteRights
    #: The name for the history of notes.
    author: str

    async def require_read(self, path: str) -> None:
        """Raises NotFound unless the caller may read what is at this path."""
        if not self.rights.may_read(path):
            raise NotFound(f"there is no note {path} that you may read")
        await self.record_reads([path])

    def require_write(self, path: str, *, is_folder: bool = False) -> None:
        """Raises Forbidden unless the caller may change what is at this path, or create it."""
        if refusal := self.refuse_write(path, is_folder=is_folder):
            raise Forbidden(refusal)

    def refuse_write(self, path: str, *, is_folder: bool = False) -> str:
        may = self.rights.may_make_folder if is_folder else self.rights.may_write
        return "" if may(path) else self.rights.explain_refusal(path)

    async def record_reads(self, paths: Iterable[str]) -> None:
        if self.table.has_users and self.rights.is_admin:
            for area in sorted({area_of(p) for p in paths if self.rights.is_others_home(p)}):
                await record(self.backend, area)

    async def find(self, path: str) -> NoteView:
        """Returns a note or folder that the caller may read. Raises NotFound."""
        await self.require_read(path)
        view = await self.backend.reads.query(find_note, path)
        if view is None and path not in self._usual_folders():
            raise NotFound(f"there is no note {path}")
        return view or _folder(path)

    async def list(self, folder: str, limit: int, after: str) -> Sequence[NoteView]:
        """Like `list_notes`, for a folder that the caller may read."""
        query = self.backend.reads.query
        if not self.table.has_users or folder not in ("", HOME):
            return await query(list_notes, folder, limit, after)
        usual = (p for p in self._usual_folders() if p.rpartition("/")[0] == folder and p > after)
        found = {path: _folder(path) for path in usual}
        count = 0
        while count < limit and (page := await query(list_notes, folder, _PAGE, after)):
            readable = {each.path: each for each in page if self.rights.may_read(each.path)}
            found |= readable
            count, after = count + len(readable), page[-1].path
        return [found[path] for path in sorted(found)[:limit]]

    def _usual_folders(self) -> tuple[str, ...]:
        """Returns the folders that an author sees even before they have saved a note there."""
        home = self.rights.home
        if not (self.table.has_users and self.rights.may_make_folder(SHARED)):
            return ()
        return (SHARED,) if home in ("", NODE_USER) else (SHARED, HOME, home_of(home))

    async def list_deleted(self, limit: int) -> Sequence[tuple[NoteView, int]]:
        wanted = limit if self.rights.is_admin else _MAX_DELETED
        found = await self.backend.reads.query(list_deleted, wanted)
        found = [each for each in found if self.rights.may_read(each[0].path)][:limit]
        await self.record_reads(view.path for view, _ in found)
        return found

    def seen_change(self, change: NoteChanged) -> NoteChanged | None:
        """Returns a change as the caller sees it, or None. For them, a note that is moved out of
        sight is deleted, and one that is moved into sight is new."""
        sees_now, saw = self.rights.may_read(change.path), self.rights.may_read(change.was)
        if not change.was or saw is sees_now:
            return change if sees_now else None
        if saw:
            return replace(change, change="deleted", path=change.was, was="")
        return replace(change, change="saved" if change.version else "created", was="")

    async def readable_sizes(self, hashes: Sequence[str], *, reads: bool) -> dict[str, int]:
        """Returns the sizes of those blobs that are versions of notes which the caller may read.
        `reads`: the caller is going to get their bytes."""
        if not self.table.has_users:
            return await self.backend.reads.query(sizes_of_versions, hashes)
        found = await self.backend.reads.query(find_versions, hashes)
        found = [each for each in found if self.rights.may_read(each[2])]
        if reads:
            open_ones = {hash for hash, _, path in found if not self.rights.is_others_home(path)}
            await self.record_reads(path for hash, _, path in found if hash not in open_ones)
        return {hash: size for hash, size, _ in found}


def _folder(path: str) -> NoteView:
    return NoteView(path, "folder", 0, 0, "", 0, 0, 0, "")


async def get_note_access(state: TheState, caller: TheCaller) -> NoteAccess:
    return _access(state.backend, await state.access.table(), caller)


def _access(backend: Backend, table: AccessTable, caller: Caller) -> NoteAccess:
    author = caller.name
    if table.has_users and caller.kind is CallerKind.TASK:
        author = run_as_author(caller.run, next(iter(caller.patterns()), ""))
    return NoteAccess(backend, caller, table, note_rights(table, caller), author)


async def check_named_notes(
    backend: Backend, directory: Directory, caller: Caller, workflow: Workflow, *, is_shared: bool
) -> None:
    """Raises Forbidden unless the caller may read all notes that a workflow runs. If others see its
    runs (`is_shared`), it raises Refused for a note in a home."""
    for task, path in _notes_of(workflow):
        notes = _access(backend, await directory.table(), caller)
        text, owner = f"the task {task.name} of {workflow.name} runs {path}", owner_of_note(path)
        if not notes.rights.may_read(path):
            advice = f". Ask {owner} or an admin to move it to a folder of your team" * bool(owner)
            raise Forbidden(f"{text}, which {caller.name} may not read{advice}")
        if is_shared and owner and notes.table.has_users:
            shared = f"{SHARED}/{path.rpartition('/')[2]}"
            raise Refused(
                f"{text}, which is private, but every viewer of the workflow would see its code and"
                " output. Move it to your team's folder or to shared/, and use the new path:"
                f" grampus notebook move {quote(path)} {quote(shared)}"
            )
        await notes.record_reads([path])


async def check_repeated_notes(backend: Backend, caller: Caller, name: str, version: int) -> None:
    """Raises Forbidden if running this version would open a folder that the caller may not read.
    Only the newest published version opens its notes to all operators."""
    visible = Visible.to(caller)
    if paths := await backend.reads.query(_find_unpublished_notes, name, version, visible):
        notes = _access(backend, await backend.reads.query(read_table), caller)
        for path in paths:
            if not notes.rights.may_read(path):
                raise Forbidden(
                    f"version {version} of {name} runs the note {path}, which {caller.name} may"
                    " not read. Ask its author to run it again"
                )
        await notes.record_reads(paths)


def _find_unpublished_notes(
    queries: RunQueries, name: str, version: int, visible: Visible
) -> list[str]:
    """Returns the notes outside `shared/` that a version runs, unless the newest one runs them in
    the same way. A trial that is private to others has none, because nobody can start it."""
    chosen = queries.workflow(name, version, visible) if has_users(queries) else None
    if chosen is None:
        return []
    notes = [
        (t.action, path) for t, path in _notes_of(chosen.definition) if area_of(path) != SHARED
    ]
    newest = queries.workflow(name) if notes else None
    published = [] if newest is None else [task.action for task, _ in _notes_of(newest.definition)]
    return sorted({path for action, path in notes if action not in published})


def _notes_of(workflow: Workflow) -> list[tuple[Task, str]]:
    """Returns the tasks that run a stored note, each with the note's path."""
    return [
        (task, task.action.path)
        for task in workflow.tasks
        if isinstance(task.action, Notebook) and task.action.path is not None
    ]


TheNotes = Annotated[NoteAccess, Depends(get_note_access)]
