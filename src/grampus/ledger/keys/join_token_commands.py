"""Commands about join tokens and the keys of workers. The rules of `commands` apply here."""

from __future__ import annotations

from grampus.ledger.commands import Command


class CreateToken(Command, frozen=True, tag="token-create"):
    """Creates a token with which one node can join. Answer: "created", even if the token exists
    already."""

    at: int
    id: str
    #: `secret_hash` of the secret of the token.
    hash: str
    role: str
    #: The name that the node must have; "" allows any unused name.
    name: str
    expires: int


class CreateGroupToken(Command, frozen=True, tag="token-create-group"):
    """Creates a token for a worker that can only be in `group`. Answers like CreateToken."""

    at: int
    token: CreateToken
    group: str


class CreateReusableToken(Command, frozen=True, tag="token-create-reusable"):
    """Creates a token for any number of workers. Answers like CreateToken."""

    at: int
    token: CreateToken
    #: The only group in which they can be, or "".
    group: str


class UseToken(Command, frozen=True, tag="token-use"):
    """Admits a node. Answer: "admitted"; also for a repetition with the same node and key until the
    token expires."""

    at: int
    id: str
    hash: str
    role: str
    name: str
    #: Identifies the node from now on: hash of its public key, or of its credential.
    key: str


class AdmitEphemeral(Command, frozen=True, tag="token-use-ephemeral"):
    """Admits a worker that is forgotten once it is gone. Answer: the token's group, or ""."""

    at: int
    use: UseToken


class RevokeToken(Command, frozen=True, tag="token-revoke"):
    """Deletes a token. A node that has joined with it stays. Answer: "revoked"."""

    at: int
    id: str


class RevokeWorker(Command, frozen=True, tag="worker-revoke"):
    """Deletes the key of a worker, which is no longer admitted. Answer: "revoked"."""

    at: int
    name: str
