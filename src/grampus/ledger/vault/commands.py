"""Commands that change secrets and connections. The rules of `ledger.runs.commands` apply.

Servers encrypt before they propose, so a command contains no secret value as plain text. Names,
patterns and fields are checked before the proposal. `by` is the name of the user, as text.
`if_stamp` makes a command a compare-and-set: it is accepted if the last change of the item has this
revision; 0 means that there must be no such item, and None accepts any state.
"""

from __future__ import annotations

from grampus.ledger.commands import Command


class AddVaultKey(Command, frozen=True, tag="add-vault-key"):
    """Adds a vault key, encrypted with a root key. Also used to add a copy of the same key for
    another root key.

    A new key is refused unless `newest` is the id of the newest vault key, or "" if there is none.
    So if two servers create the first key at the same time, only one key remains. Answer:
    "added"."""

    at: int
    id: str
    root: str
    wrapped: bytes
    newest: str


class RecordKeyBackup(Command, frozen=True, tag="record-key-backup"):
    """Records that a user has stored these vault keys. Answer: "recorded"."""

    at: int
    ids: tuple[str, ...]
    by: str


class PutItem(Command, frozen=True, tag="put-item"):
    """Stores a secret or connection. Replaces the one with the same name and scope. Refused with
    the code `no-key` if the ledger does not have its vault key. Answer: True if it was created."""

    at: int
    #: `secrets.NAME` or `connections.NAME`.
    name: str
    #: Pattern of the workflows that may read it.
    scope: str
    kind: str
    #: Fields that are not secret, as plain text.
    fields: dict[str, str]
    #: Id of the vault key that decrypts `sealed`.
    key: str
    sealed: bytes
    if_stamp: int | None
    by: str


class PutForAll(PutItem, frozen=True, tag="put-for-all"):
    """Like `PutItem`, for the scope `*` if a user has chosen it. See `choices.py`."""


class DeleteItem(Command, frozen=True, tag="delete-item"):
    """Deletes a secret or connection. Answer: "deleted"."""

    at: int
    name: str
    scope: str
    if_stamp: int | None
    by: str
