"""Decides whose interpreters a request is about, and what a new one gets.

Rule: once there are users, an interpreter belongs to the person who has started it. Admins see and
end those of others, but nobody else connects to one, because that would run code as its owner.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

from fastapi import Depends
from msgspec.structs import replace

from grampus.api.backend import Backend
from grampus.api.dependencies import TheCaller, TheState
from grampus.domain.access.caller import NODE_USER, Caller, CallerKind
from grampus.domain.access.cell_secrets import usable_scopes
from grampus.domain.access.notes import NoteRights, home_of
from grampus.domain.access.people import FOR_EDITORS
from grampus.domain.access.roles import Role
from grampus.domain.definition.workflow_pattern import FOR_NOTES
from grampus.domain.note_path import folder_of, read_note_path
from grampus.domain.secrets.choice import explain_limit
from grampus.domain.secrets.secret import CONNECTIONS, SECRETS, describe_item
from grampus.domain.workbench import InterpreterSetup
from grampus.errors import Forbidden, InvalidInput, Refused
from grampus.ledger.notes.queries import find_note
from grampus.ledger.vault.queries import ItemView, is_earlier_note, list_items


@dataclass(frozen=True, slots=True)
class Owner:
    backend: Backend
    caller: Caller
    has_users: bool
    #: True if the caller's token has fewer rights than its user.
    is_narrowed: bool
    is_editor: bool = False

    @property
    def name(self) -> str:
        return self.caller.user or NODE_USER

    def owns(self, person: str) -> bool:
        return not self.has_users or person == self.name

    def sees(self, person: str) -> bool:
        """JupyterLab connects to each kernel that it sees, so there admins see only their own."""
        is_page = self.caller.kind is CallerKind.NOTEBOOK_SERVER
        return self.owns(person) or (self.caller.is_admin and not is_page)

    async def usable_items(self) -> list[ItemView]:
        """Returns the secrets and connections that the caller's cells can get, each name once."""
        stored = await self.backend.reads.query(list_items)
        items = [each for each in stored if each.name.startswith((SECRETS, CONNECTIONS))]
        if not self.has_users:
            return [each for each in items if each.scope == FOR_NOTES]
        grants = self.caller.grants
        usable = (each for each in items if usable_scopes(grants, "", [each.scope]))
        return list({each.name: each for each in usable}.values())

    async def complete(self, setup: InterpreterSetup, note: str) -> InterpreterSetup:
        """Returns the setup of a new interpreter with what the server decides. Raises Forbidden and
        Refused."""
        if not self.has_users:
            return setup
        if self.is_narrowed:
            raise Forbidden(
                f"cells run with the rights of {self.name}, so a token that is limited by --role,"
                " --for or --only cannot start a kernel"
            )
        if any(map(self.caller.is_barred, self.caller.patterns(Role.AUTHOR))):
            # The packages of an interpreter run code in its group, even if nobody connects to it.
            raise Forbidden(
                f"{self.name} may use a reserved worker group, so code outside that group cannot"
                " start their kernels: use the Workbench"
            )
        names = [SECRETS + name for name in setup.secrets]
        names += [CONNECTIONS + name for name in setup.connections]
        items = await self.backend.reads.query(list_items) if names else []
        is_earlier = bool(names) and await self._is_earlier(note)
        scopes = {name: self._scope(name, note, items, is_earlier) for name in names}
        if self.is_editor and self.name != NODE_USER:
            setup = replace(setup, note=await self._place_for_editor(note))
        return replace(setup, person=self.name, in_team=True, scopes=scopes)

    async def _place_for_editor(self, path: str) -> str:
        """An editor's notebook is a file on a laptop. Unless its path names a stored folder in
        which the owner can save files, the kernel works in their home."""
        home, rights = home_of(self.name), NoteRights(self.caller.grants, self.name)
        try:
            path = read_note_path(path)
        except InvalidInput:
            return f"{home}/editor"
        folder = await self.backend.reads.query(find_note, folder_of(path))
        if folder is not None and rights.may_write(path):
            return path
        return f"{home}/{path.rpartition('/')[2]}"

    async def _is_earlier(self, note: str) -> bool:
        """A caller can name any path, so it counts only if they may change that notebook."""
        path, rights = note.strip("/"), NoteRights(self.caller.grants, self.name)
        own = path if rights.may_write(path) else ""
        return await self.backend.reads.query(is_earlier_note, own)

    def _scope(self, name: str, note: str, items: list[ItemView], is_earlier: bool) -> str:
        named = [each for each in items if each.name == name]
        stored = [each.scope for each in named if is_earlier or not each.is_limited]
        found, what = usable_scopes(self.caller.grants, note, stored), describe_item(name)
        if not found and len(stored) < len(named):
            noun, short = what.split()
            raise Forbidden(explain_limit(noun, [short], note or "this kernel"))
        if not found:
            raise Forbidden(
                f"there is no {what} for {FOR_NOTES} or for a name of which {self.name} is an"
                " author. Store it, or deselect it under Kernel > Kernel Settings…"
            )
        if len(found) > 1:
            raise Refused(
                f"the {what} is stored for {' and for '.join(found)}. To choose one, move the"
                " notebook into a top folder whose name fits that pattern"
            )
        return found[0]


async def get_owner(state: TheState, caller: TheCaller) -> Owner:
    table = await state.access.table()
    is_narrowed = bool(caller.token) and (
        bool(caller.operations) or caller.grants != table.grants_of(caller.user)
    )
    token = table.tokens.get(caller.token)
    is_editor = token is not None and FOR_EDITORS in token.operations
    return Owner(state.backend, caller, table.has_users, is_narrowed, is_editor)


TheOwner = Annotated[Owner, Depends(get_owner)]
