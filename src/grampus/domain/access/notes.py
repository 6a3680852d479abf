"""Who may read and write which notes.

`home/NAME/` is private to its user, and so are the runs of its notebooks (`Visible.version_sql`).
All viewers read `shared/`, and all authors write there. Any other top folder counts as a name, like
that of a workflow.
"""

from __future__ import annotations

from collections.abc import Iterable

from msgspec import Struct

from grampus.domain.access.roles import (
    ADMIN,
    Grant,
    Role,
    covers,
    role_on,
    role_on_folder,
)
from grampus.domain.note_path import HOME, SHARED, area_of

#: Separates the run that has saved a note from its scope, in the name of the author.
_SCOPE = " for "


class NoteRights(Struct, frozen=True):
    """What one caller may do with notes."""

    grants: tuple[Grant, ...]
    #: The user whose private folder is the caller's, or "".
    home: str = ""
    #: Further areas (see `area_of`) that the caller may read.
    also_reads: tuple[str, ...] = ()
    #: See `Caller.barred`.
    barred: tuple[str, ...] = ()

    @property
    def is_admin(self) -> bool:
        return ADMIN in self.grants

    def role_at(self, path: str) -> Role | None:
        if self.is_admin:
            return Role.ADMIN
        area, highest = area_of(path), role_on(self.grants, None)
        if area in ("", HOME, SHARED) or (self.home and area == home_of(self.home)):
            return highest
        is_barred = any(covers(each, area) or each == f"{area}_*" for each in self.barred)
        role = None if "/" in area or is_barred else role_on_folder(self.grants, area)
        return Role.VIEWER if role in (None, Role.GUEST) and area in self.also_reads else role

    def may_read(self, path: str) -> bool:
        role = self.role_at(path)
        return role is not None and role.includes(Role.VIEWER)

    def may_make_folder(self, path: str) -> bool:
        role = self.role_at(path)
        return role is not None and role.includes(Role.AUTHOR)

    def may_write(self, path: str) -> bool:
        """Returns True if the caller may save, move or delete what is at this path."""
        return self.is_admin or (path not in (HOME, SHARED) and self.may_make_folder(path))

    def is_others_home(self, path: str) -> bool:
        area = area_of(path)
        return "/" in area and area != home_of(self.home)

    def explain_refusal(self, path: str) -> str:
        """Returns why the caller may not write at a path, and where they can."""
        area = area_of(path)
        if path in (HOME, SHARED):
            return f"only admins can move, delete or replace the folder {path}"
        if self.is_others_home(path):
            return f"{area}/ is private to its user"
        if area == SHARED or "/" in area:
            return f"changing notes in {area}/ needs the role author"
        text = f"changing {path} needs the role author for {area}"
        if self.home and self.may_make_folder(SHARED):
            text += f". You can save notes in {home_of(self.home)}/ and {SHARED}/"
        return text


def home_of(user: str) -> str:
    return f"{HOME}/{user}"


def owner_of_note(path: str) -> str:
    """Returns the user in whose home a note is, or ""."""
    return area_of(path).partition("/")[2]


def run_as_author(run: str, scope: str) -> str:
    """Returns the author of a note that a task saves. `scope` is the pattern in which it acts."""
    return f"run {run}{_SCOPE}{scope}"


def is_author_of(workflow: str, saver: str, grants: Iterable[Grant] | None) -> bool:
    """Returns True if a workflow may run what `saver` has saved. `grants` are those of the user
    with this name; None if there is none. Other names were given by the node's token."""
    if grants is not None:
        role = role_on(grants, workflow)
        return role is not None and role.includes(Role.AUTHOR)
    _, has_scope, scope = saver.partition(_SCOPE)
    return not has_scope or (bool(scope) and covers(scope, workflow))
