"""Creates, lists and revokes join tokens for the API, and revokes the keys of workers."""

from __future__ import annotations

from collections.abc import Callable

from grampus.clock import Clock
from grampus.cluster import join_token
from grampus.consensus.interfaces import Replica
from grampus.errors import NotFound, Refused
from grampus.ledger.access.acting import propose_for_caller
from grampus.ledger.commands import Command, Refusal
from grampus.ledger.keys import join_tokens
from grampus.ledger.keys.commands import encode_command
from grampus.ledger.keys.join_token_commands import (
    CreateGroupToken,
    CreateReusableToken,
    CreateToken,
    RevokeToken,
    RevokeWorker,
)
from grampus.ledger.keys.join_tokens import TokenRow
from grampus.storage.sqlite import Database

#: Room for new tokens below which old ones are removed, and how many are removed at a time.
SPARE_TOKENS = 100


class JoinTokenAdmin:
    """Join tokens of a cluster. The ledger has only a hash of each token; its text is returned
    once, on creation."""

    def __init__(
        self,
        replica: Replica,
        readers: Database,
        authority: str,
        clock: Clock,
        entropy: Callable[[int], bytes],
    ) -> None:
        """`authority` is the hash of the cluster's certificate authority, which every token
        contains, or `join_token.PLAIN` for a cluster without TLS."""
        self._replica = replica
        self._readers = readers
        self._authority = authority
        self._clock = clock
        self._entropy = entropy

    async def make(
        self, role: str, name: str, life: int, group: str = "", reusable: bool = False
    ) -> tuple[str, int]:
        """Returns the text of a new token and the wall time at which it expires, in ms. `life` is
        in ms. Raises Refused."""
        token = join_token.make(self._authority, self._entropy(join_token.ENTROPY))
        now = self._clock.now()
        command = CreateToken(
            at=now, id=token.id, hash=join_token.secret_hash(token.secret), role=role, name=name,
            expires=now + life,
        )  # fmt: skip
        await self._make_room(now)
        if reusable:
            await self._propose(CreateReusableToken(now, command, group))
        else:
            await self._propose(CreateGroupToken(now, command, group) if group else command)
        return token.text, now + life

    async def _make_room(self, now: int) -> None:
        """Removes the oldest tokens that were used or have expired, if the ledger is almost full of
        tokens. Otherwise a thousand workers could not join within one week."""
        if join_tokens.count_tokens(self._readers) < join_tokens.MAX_JOIN_TOKENS - SPARE_TOKENS:
            return
        rows = reversed(join_tokens.list_tokens(self._readers))
        spent = [row.id for row in rows if row.used is not None or row.expires <= now]
        if spent:
            commands = [encode_command(RevokeToken(now, id)) for id in spent[:SPARE_TOKENS]]
            await self._replica.propose(commands)

    async def list(self) -> list[TokenRow]:
        """Lists all tokens in the ledger. Raises NoQuorum."""
        await self._replica.read_barrier()
        return join_tokens.list_tokens(self._readers)

    async def revoke(self, what: str, name: str) -> None:
        """Revokes a `token` by its id, or the key of a `worker` by its name. Raises NotFound."""
        now = self._clock.now()
        await self._propose(RevokeToken(now, name) if what == "token" else RevokeWorker(now, name))

    async def _propose(self, command: Command) -> None:
        """Proposes a command. Raises its refusal as NotFound or Refused."""
        encoded = [encode_command(command)]
        (answer,) = await propose_for_caller(self._replica.propose, encoded, [command])
        if isinstance(answer, Refusal):
            raise (NotFound if answer.code == "not-found" else Refused)(answer.reason)
