"""Makes a notebook server act for the visitor whose request it handles.

Once there are users, its own credential opens nothing. The API also needs the ticket that the
gateway has added to the request, and decides as for that user.
"""

from __future__ import annotations

import re
from contextvars import ContextVar
from pathlib import Path
from typing import NamedTuple
from urllib.parse import quote

from jupyter_server.auth.identity import User
from jupyterlab_server.settings_utils import SchemaHandler
from jupyterlab_server.workspaces_handler import WorkspacesHandler, WorkspacesManager
from tornado.web import HTTPError, RequestHandler

from grampus.auth.tickets import TICKET_HEADER
from grampus.domain.access.caller import NODE_USER
from grampus.domain.access.notes import home_of
from grampus.domain.access.roles import Role
from grampus.http_client.author import MORE_HEADERS
from grampus.workbench.gateway_identity import GatewayIdentity


class Visitor(NamedTuple):
    name: str = NODE_USER
    #: The highest role on any name; "" until there are users.
    role: str = ""
    is_editor: bool = False

    @property
    def home(self) -> str:
        """The private folder of notes in which the visitor begins, or ""."""
        return home_of(self.name) if self.role and self.name != NODE_USER else ""

    @property
    def only_reads(self) -> bool:
        return self.role not in ("", Role.AUTHOR, Role.ADMIN)


#: The paths at which a request changes only what its visitor has a right to.
_OWN_THINGS = re.compile(
    r"/workbench/(api/(contents|sessions|kernels|terminals|merge)"
    r"|lab/api/(settings|workspaces))(/|\Z)"
)
_VISITOR: ContextVar[Visitor] = ContextVar("visitor")


def visitor() -> Visitor:
    """Returns who has sent the request that is being handled."""
    return _VISITOR.get(Visitor())


class VisitorIdentity(GatewayIdentity):
    async def get_user(self, handler: RequestHandler) -> User:
        user, headers = await super().get_user(handler), handler.request.headers
        # Each request is handled in an asyncio task of its own, with its own context.
        _VISITOR.set(
            Visitor(user.username, headers.get("Grampus-Role", ""), "Grampus-Editor" in headers)
        )
        if visitor().role not in ("", Role.ADMIN) and _changes_the_server(handler):
            raise HTTPError(403, "only admins can change the shared notebook server")
        ticket = headers.get(TICKET_HEADER, "")
        MORE_HEADERS.set({TICKET_HEADER: ticket} if ticket else {})
        if user.username != NODE_USER:
            _use_own_folders(handler, user.username)
        return user


def _changes_the_server(handler: RequestHandler) -> bool:
    """Returns True for requests such as those that shut it down or switch plugins off."""
    request = handler.request
    return request.method not in ("GET", "HEAD", "OPTIONS") and not _OWN_THINGS.match(request.path)


def _use_own_folders(handler: RequestHandler, name: str) -> None:
    """Gives each user their own settings and layout of JupyterLab. A layout names open notes."""

    def own(shared: Path) -> str:
        return str(shared.parent / "people" / quote(name, safe="") / shared.name)

    if isinstance(handler, SchemaHandler):
        handler.settings_dir = own(Path(handler.settings_dir))
    elif isinstance(handler, WorkspacesHandler):
        handler.manager = WorkspacesManager(own(handler.manager.workspaces_dir))
