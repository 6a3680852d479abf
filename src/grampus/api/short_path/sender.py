"""Who has sent a request, and for how long that stays true without another look."""

from __future__ import annotations

from fastapi import Request
from fastapi.routing import APIRoute
from starlette.types import Scope

from grampus.api.identity.authentication import Authenticator
from grampus.api.rights.rights import Rights, check_route, rights_of
from grampus.api.routes.keys import kv, kv_sessions, kv_txn
from grampus.api.routes.keys.watch_rights import WatchRights
from grampus.api.run_notifier import RunNotifier
from grampus.domain.access.caller import Caller

ROUTES = {
    route.operation_id: route
    for module in (kv, kv_sessions, kv_txn)
    for route in module.router.routes
    if isinstance(route, APIRoute)
}


class Sender:
    """The caller of a request that has passed the guard."""

    def __init__(self, authenticator: Authenticator, scope: Scope, epoch: object) -> None:
        """`epoch` is the authenticator's, from before the guard has checked `scope`."""
        self._authenticator = authenticator
        self._scope = scope
        self._epoch = epoch
        self._rights: dict[str, Rights] = {}
        self.caller: Caller = scope["caller"]
        #: Only a user's or the node's token serves further requests. An attempt can end, and a
        #: login expire, without a new epoch.
        self.is_lasting = authenticator.has_token(scope)

    def is_current(self) -> bool:
        """Returns True if the authenticator would certainly find the same caller now."""
        return self._authenticator.is_current(self.caller, self._epoch)

    def rights_for(self, operation: str) -> Rights:
        """Raises Forbidden."""
        if operation not in self._rights:
            request = Request({**self._scope, "route": ROUTES[operation], "path_params": {}})
            check_route(request)
            self._rights[operation] = rights_of(request)
        return self._rights[operation]

    def follow(self, notifier: RunNotifier, prefix: bytes) -> WatchRights:
        rights = self.rights_for("listKeys")
        return WatchRights(self._authenticator, notifier, self._scope, rights, prefix, self._epoch)
