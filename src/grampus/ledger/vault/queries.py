"""Queries about secrets and connections, for `RunReaders.query` and on the event loop."""

from __future__ import annotations

import msgspec
from msgspec import Struct

from grampus.domain.access.notes import NoteRights, owner_of_note
from grampus.domain.access.roles import Grant, Role
from grampus.ledger.access.queries import has_users
from grampus.ledger.access.scopes import read_scope
from grampus.ledger.runs.queries.queries import RunQueries

_FIELDS = msgspec.json.Decoder(dict[str, str])
#: The identity provider and heartbeats serve the cluster, and no names.
_IS_LIMITED = """
scope = '*' AND kind NOT IN ('oidc', 'heartbeat') AND name NOT IN (SELECT name FROM vault_for_all)
"""


class ItemView(Struct, frozen=True):
    """A secret or connection without its encrypted values."""

    #: `secrets.NAME` or `connections.NAME`.
    name: str
    scope: str
    kind: str
    #: Fields that are not secret, as plain text.
    fields: dict[str, str]
    #: Id of the vault key that decrypts the secret fields.
    key: str
    #: Revision of the last change.
    stamp: int
    changed: int
    author: str
    #: True if it reaches only earlier names: see `choices.py`.
    is_limited: bool = False


class SealedItem(Struct, frozen=True):
    """The encrypted values of an item, with the data that is needed to decrypt them."""

    scope: str
    kind: str
    fields: dict[str, str]
    key: str
    sealed: bytes
    is_limited: bool = False


class KeyView(Struct, frozen=True):
    """A vault key, without its encrypted copies."""

    id: str
    #: Ids of the root keys for which there is a copy.
    roots: tuple[str, ...]
    #: True if an item was encrypted with it.
    is_used: bool
    #: True if a user has stored a copy for backups.
    is_backed_up: bool
    #: True if the password of a user was encrypted with it.
    has_passwords: bool = False


def list_items(queries: RunQueries, prefix: str = "", name: str = "") -> list[ItemView]:
    """Returns all items whose names begin with `prefix`, or those with this name, in order."""
    rows = queries.database.query(
        f"SELECT name, scope, kind, fields, key, stamp, changed, author, {_is_limited(queries)}"
        " FROM vault_item WHERE substr(name, 1, length(?1)) = ?1 AND ?2 IN ('', name)"
        " ORDER BY name, scope",
        (prefix, name),
    )
    return [
        ItemView(
            name, scope, kind, _FIELDS.decode(fields), key, stamp, changed, author, bool(limited)
        )
        for name, scope, kind, fields, key, stamp, changed, author, limited in rows
    ]


def sealed_items(queries: RunQueries, name: str) -> list[SealedItem]:
    """Returns the items with this name, one for each scope."""
    rows = queries.database.query(
        f"SELECT scope, kind, fields, key, sealed, {_is_limited(queries)} FROM vault_item"
        " WHERE name = ? ORDER BY scope",
        (name,),
    )
    return [
        SealedItem(scope, kind, _FIELDS.decode(fields), key, sealed, bool(limited))
        for scope, kind, fields, key, sealed, limited in rows
    ]


def _is_limited(queries: RunQueries) -> str:
    return _IS_LIMITED if has_users(queries) else "0"


def is_earlier(queries: RunQueries, workflow: str, run: str = "") -> bool:
    """Returns True if limited items reach a workflow or service, or this run of it. As long as no
    item can be limited, every name is earlier."""
    sql = (
        "SELECT 1 FROM workflow WHERE name = ? AND is_earlier"
        " UNION ALL SELECT 1 FROM run WHERE id = ? AND is_earlier LIMIT 1"
    )
    return not has_users(queries) or queries.database.one(sql, (workflow, run)) is not None


def is_earlier_note(queries: RunQueries, path: str) -> bool:
    """Like `is_earlier`, for a notebook."""
    sql = "SELECT 1 FROM note WHERE path = ? AND deleted IS NULL AND is_earlier"
    return not has_users(queries) or queries.database.one(sql, (path,)) is not None


def runs_earlier_note(queries: RunQueries, run: str, path: str) -> bool:
    """Like `is_earlier`, for a task that runs a notebook. That counts only if the run's author may
    change it: through `env` and params, they decide what the task does."""
    if not has_users(queries):
        return True
    author = Grant(Role.AUTHOR, read_scope(queries, run).pattern)
    # Only its owner, or an admin, can have started a notebook in a home.
    rights = NoteRights((author,), owner_of_note(path))
    return rights.may_write(path) and is_earlier_note(queries, path)


def list_keys(queries: RunQueries) -> list[KeyView]:
    """Returns the vault keys, the newest one last."""
    rows = queries.database.query(
        "SELECT id, group_concat(root), id IN (SELECT key FROM vault_item),"
        " id IN (SELECT id FROM vault_key_backup) FROM vault_key GROUP BY id ORDER BY number"
    )
    sql = "SELECT DISTINCT password_key FROM person"
    of_passwords = queries.database.query(sql)
    return [
        KeyView(
            id, tuple(roots.split(",")), bool(is_used), bool(is_backed_up), (id,) in of_passwords
        )
        for id, roots, is_used, is_backed_up in rows
    ]


def wrapped_keys(queries: RunQueries, id: str) -> dict[str, bytes]:
    """Returns the encrypted copies of a vault key by the id of their root key."""
    return dict(queries.database.query("SELECT root, wrapped FROM vault_key WHERE id = ?", (id,)))
