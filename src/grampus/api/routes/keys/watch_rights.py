"""Follows the credential of a watch, and the rights that it has."""

from __future__ import annotations

from contextlib import ExitStack

from starlette.types import Scope

from grampus.api.identity.authentication import Authenticator
from grampus.api.identity.on_behalf import has_no_less
from grampus.api.rights.keys import check_list
from grampus.api.rights.rights import Rights
from grampus.api.run_notifier import RunNotifier
from grampus.errors import GrampusError


class WatchRights:
    """Call `close` at the end of the watch."""

    def __init__(
        self,
        authenticator: Authenticator,
        notifier: RunNotifier,
        scope: Scope,
        rights: Rights,
        prefix: bytes,
        epoch: object = None,
    ) -> None:
        """`epoch` is the authenticator's from before it has checked `scope`, if that is known."""
        self._authenticator = authenticator
        self._scope = scope
        self._prefix = prefix
        #: As of the last call of `keeps_rights`.
        self.rights = rights
        self._stack = ExitStack()
        # An attempt ends without a new epoch, but with an event of its run.
        run = rights.caller.run
        self._run = self._stack.enter_context(notifier.watch(run, is_stream=False)) if run else None
        self._epoch = None if run else epoch

    def close(self) -> None:
        self._stack.close()

    def is_current(self) -> bool:
        """Returns True if the authenticator would certainly find the same caller now."""
        if self._run and self._run.consume():
            self._epoch = None
        return self._authenticator.is_current(self.rights.caller, self._epoch)

    async def keeps_rights(self) -> bool:
        """Returns True if the watch may go on after all that was applied before this call."""
        if self.is_current():
            return True
        epoch, known = self._authenticator.epoch, self.rights.caller
        try:
            present = await self._authenticator.authenticate(self._scope)
            self.rights, self._epoch = Rights(present, self.rights.role), epoch
            check_list(self.rights, self._prefix)
        except GrampusError:
            return False
        return present.grants == known.grants or has_no_less(present, known)
