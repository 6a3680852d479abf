"""Remembers whose personal and task tokens the server has confirmed. This module does no I/O.

A gateway has no hashes of these tokens, so it asks its server about each one. It asks again while a
token is in use, so that a revocation takes effect within seconds.
"""

from __future__ import annotations

from msgspec import Struct

from grampus.domain.access.roles import Grant

#: The server is asked again about a token that is used after `REFRESH_MS`. After `VALID_MS`,
#: requests wait for its answer.
REFRESH_MS, VALID_MS = 1_000, 4_000
#: While the server doesn't answer, as during a restart, its last answer holds for this long.
ALONE_MS = 60_000
MAX_TOKENS = 4096


class Holder(Struct, frozen=True, array_like=True):
    """Who holds a token, or why it is refused."""

    refusal: str = ""
    user: str = ""
    #: None until there are users.
    grants: tuple[Grant, ...] | None = None
    #: The value of `Grampus-Groups`.
    groups: str = ""
    #: See `domain.access.caller.Caller.barred`.
    barred: tuple[str, ...] = ()
    #: The ID of an editor's token, which opens only the Workbench; "" for all other tokens.
    editor: str = ""


class TokenHolders:
    """`now` is in ms."""

    def __init__(self) -> None:
        #: The holder of each token with the time of the answer, the oldest answer first.
        self._known: dict[str, tuple[Holder, int]] = {}
        #: The tokens about which the server has failed to answer since then.
        self._unanswered: set[str] = set()

    def on_answer(self, token: str, holder: Holder | None, now: int) -> None:
        """`holder` is None if the server hasn't answered."""
        if holder is None:
            if token in self._known:
                self._unanswered.add(token)
            return
        self._forget(token)
        self._known[token] = holder, now
        if len(self._known) > MAX_TOKENS:
            self._forget(next(iter(self._known)))

    def _forget(self, token: str) -> None:
        self._known.pop(token, None)
        self._unanswered.discard(token)

    def find(self, token: str, now: int) -> Holder | None:
        """Returns None if the server has to answer first."""
        life = ALONE_MS if token in self._unanswered else VALID_MS
        return self._newer_than(token, now, life)

    def last_known(self, token: str, now: int) -> Holder | None:
        """Returns the holder for a response that is already open."""
        return self._newer_than(token, now, ALONE_MS)

    def is_due(self, token: str, now: int) -> bool:
        return self._newer_than(token, now, REFRESH_MS) is None

    def _newer_than(self, token: str, now: int, age: int) -> Holder | None:
        holder, at = self._known.get(token, (None, 0))
        return holder if 0 <= now - at < age else None
