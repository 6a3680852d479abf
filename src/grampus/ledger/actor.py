"""The command that applies another one on behalf of a caller. `access/handlers.py` applies it."""

from __future__ import annotations

import msgspec

from grampus.ledger.commands import Command
from grampus.ledger.writes.commands import without_once

#: Code of the refusal of an `As` whose caller has other rights now.
STALE_RIGHTS = "stale-rights"
#: In place of a stamp: nothing is compared.
NO_STAMP = -1


class As(Command, frozen=True, tag="as"):
    """Applies `command` for a caller if their rights are still those that the server has checked,
    and writes a row of the audit log. Answer: that of `command`, or the refusal `stale-rights`.

    While `command` is applied, handlers find this struct in `tx.actor`."""

    at: int
    #: The name for the audit log: a user, a system account, or `task:WORKFLOW`.
    who: str
    #: The verified user, and the ID of the token that has to be valid, or "".
    user: str
    token: str
    #: The stamp that the user has to have. Without a user, the number of the node's token.
    stamp: int
    #: The run whose task has sent the request, or "".
    run: str
    operation: str
    target: str
    #: The encoded command. If it is empty, only the row is written, and the answer is "recorded".
    command: bytes

    @property
    def name(self) -> str:
        """The name for stories and histories."""
        return f"run {self.run}" if self.run and not self.user else self.who


_AS = msgspec.msgpack.Decoder(As)


def without_actor(data: bytes) -> bytes:
    """Returns the command within an encoded `Once` and `As`, and any other command as it is."""
    data = without_once(data)
    return (_AS.decode(data).command or data) if data[1:4] == b"\xa2as" else data
