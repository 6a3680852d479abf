"""Lists for a working copy the changes of those notes that it may have.

Rule: a cursor also says what its copy was allowed to see. When that changes, the copy gets the
whole list, so it fetches what has come into sight and removes what has left it.
"""

from __future__ import annotations

from collections.abc import Callable
from shlex import quote

import msgspec
from msgspec.structs import replace

from grampus.api.notes.note_access import NoteAccess
from grampus.domain.access.caller import CallerKind
from grampus.domain.note_path import HOME, SHARED, area_of, folder_of, is_within
from grampus.domain.note_sync import FolderChanges
from grampus.errors import Forbidden
from grampus.ids import content_hash
from grampus.ledger.access.former_authors import saved_as_author
from grampus.ledger.notes.rights_queries import find_project, find_strangers, follows_notes
from grampus.ledger.notes.sync_queries import folder_changes


async def visible_changes(notes: NoteAccess, folder: str, cursor: str) -> FolderChanges:
    """Like `folder_changes`. Raises NotFound, and Forbidden for a task that would get files of
    people who are not its authors."""
    backend, caller = notes.backend, notes.caller
    history = content_hash(backend.keys.history.encode())[:12]
    cursor, _, seen_as = cursor.partition("~")
    if not notes.table.has_users:
        return await backend.reads.query(folder_changes, folder, cursor, history)
    await notes.require_read(folder)
    # The working copy of a task asks for all notes; `fetch_folder` names the data that it wants.
    is_of_task = caller.kind is CallerKind.TASK and not folder
    project = None
    if is_of_task and await backend.reads.query(follows_notes, caller.run):
        project = await backend.reads.query(find_project, caller.note)
    sight = notes.rights, is_of_task, project, 0 if project is None else notes.table.revision
    sees_as = content_hash(msgspec.json.encode(sight))[:12]
    found = await backend.reads.query(folder_changes, folder, cursor, history, sees_as != seen_as)
    sees = _sight(notes, folder, caller.note if is_of_task else None)
    found = replace(
        found,
        cursor=f"{found.cursor}~{sees_as}",
        moves=tuple(each for each in found.moves if sees(each.was) and sees(each.path)),
        entries=tuple(each for each in found.entries if sees(each.path)),
        gone=tuple(filter(sees, found.gone)),
    )
    if project is not None:
        await _check_savers(notes, project, found)
    return found


def _sight(notes: NoteAccess, folder: str, note: str | None) -> Callable[[str], bool]:
    """Returns a function that tells whether a path is listed. `note` is that of a task."""
    rights, asked = notes.rights, area_of(folder)
    own = None if note is None else area_of(folder_of(note))

    def sees(path: str) -> bool:
        area = area_of(path)
        if own == "" and area.partition("/")[0] in (HOME, SHARED):
            return False
        if own and not is_within(own, area):
            return False
        # An admin gets the home of another user only by asking for it.
        return rights.may_read(path) and (area == asked or not rights.is_others_home(path))

    return sees


async def _check_savers(notes: NoteAccess, project: str, found: FolderChanges) -> None:
    workflow = notes.caller.workflow
    files = [each for each in found.entries if not each.is_folder and is_within(each.path, project)]
    savers = {each.author for each in files}
    strangers = await notes.backend.reads.query(find_strangers, workflow, savers)
    for each in files:
        if each.author in strangers and not await notes.backend.reads.query(
            saved_as_author, workflow, each.path, each.version, each.hash
        ):
            raise Forbidden(
                f"{each.author} has saved {each.path}, and is not an author of {workflow}. Cells"
                " could run that file with the workflow's secrets. An author can review it, and"
                f" adopt it with `grampus note restore {quote(each.path)} {each.version}`. To give"
                " the task fewer files, add a pyproject.toml to the notebook's folder, or set"
                " `folder: none`"
            )
