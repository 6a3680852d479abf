"""Bodies of the routes for keys. Values are in base64."""

from __future__ import annotations

import base64
import binascii
from collections.abc import Sequence
from typing import Literal

import msgspec
from pydantic import Field

from grampus.api.schemas.base import Answer, Request
from grampus.errors import InvalidInput, Problem
from grampus.ledger.keys.limits import MAX_KEYS_PER_COMMAND, TXN_LIMIT
from grampus.ledger.keys.values import KeysChanged, KeyValue

#: Maximum of revisions and other numbers in requests.
NUMBER = 2**62


class KeyAnswer(Answer):
    """A key of the metadata center with its value."""

    key: str = Field(examples=["/servers/n1"])
    value: str = Field(description="Value in base64.", examples=["aGVsbG8="])
    create_revision: int = Field(description="Revision in which the key was created.")
    mod_revision: int = Field(
        description="Revision of the newest write; also the `ETag` of the key."
    )
    version: int = Field(description="Number of writes since the key was created.")
    session: int = Field(
        description="ID of the session that owns the key. The key is deleted when it ends. 0: none."
    )


class _KeyJson(msgspec.Struct, gc=False):
    """A `KeyAnswer` that is quick to encode. msgspec writes bytes in base64."""

    key: str
    value: bytes
    create_revision: int
    mod_revision: int
    version: int
    session: int


class KeyPage(Answer):
    """Keys in the order of their bytes."""

    revision: int = Field(
        description="Revision of the ledger at the time of the read. Begin a watch with the next"
        " one."
    )
    items: list[KeyAnswer]
    next: str | None = Field(
        description="Value of `after` for the next page; null on the last page."
    )


class KeyWritten(Answer):
    revision: int


class KeyDeleted(Answer):
    revision: int
    deleted: int = Field(description="Number of deleted keys.")


class ChangeAnswer(Answer):
    """Change of one key. A delete has only `type` and `key`."""

    type: Literal["put", "delete"]
    key: str
    value: str | None = Field(default=None, description="Value in base64.")
    create_revision: int | None = None
    version: int | None = None
    session: int | None = None


class RevisionAnswer(Answer):
    """`data` of an event of a watch: all changes of one revision under the prefix, in order."""

    revision: int
    changes: list[ChangeAnswer]


class CompareBody(Request):
    """One comparison. For a key that does not exist, all numbers are 0 and there is no value."""

    key: str
    op: Literal["=", "!=", "<", ">"] = "="
    value: str | None = Field(default=None, description="Value in base64.")
    create_revision: int | None = Field(default=None, ge=0, le=NUMBER)
    mod_revision: int | None = Field(default=None, ge=0, le=NUMBER)
    version: int | None = Field(default=None, ge=0, le=NUMBER)
    session: int | None = Field(default=None, ge=0, le=NUMBER)


class PutBody(Request):
    key: str
    value: str = Field(description="Value in base64.")
    ephemeral: bool = Field(
        default=False, description="Delete the key when the `session` of the transaction ends."
    )


class DeleteBody(Request):
    """Deletes one key, or all keys with a prefix."""

    key: str | None = None
    prefix: str | None = None


class GetBody(Request):
    """Reads one key, or the keys with a prefix."""

    key: str | None = None
    prefix: str | None = None
    limit: int = Field(default=100, ge=1, le=MAX_KEYS_PER_COMMAND)


class OpBody(Request):
    """One operation: exactly one of the fields must be set."""

    put: PutBody | None = None
    delete: DeleteBody | None = None
    get: GetBody | None = None


class TxnRequest(Request):
    """Does `then` if all comparisons in `compare` hold, else `else`, in one revision."""

    compare: list[CompareBody] = Field(default_factory=list, max_length=TXN_LIMIT)
    then: list[OpBody] = Field(default_factory=list, max_length=TXN_LIMIT)
    orelse: list[OpBody] = Field(default_factory=list, max_length=TXN_LIMIT, alias="else")
    session: int | None = Field(
        default=None, ge=1, le=NUMBER, description="Do nothing if this session has ended."
    )
    sequence: int | None = Field(
        default=None,
        ge=1,
        le=NUMBER,
        description="The number of this request in its `session`. If you repeat it, you get the"
        " first response, and nothing is applied twice. Lower numbers are refused from then on.",
    )


class OpAnswer(Answer):
    """Result of one operation: `deleted` for a delete, `items` and `more` for a get."""

    type: Literal["put", "delete", "get"]
    deleted: int | None = None
    items: list[KeyAnswer] | None = None
    more: bool | None = Field(default=None, description="True if there are more keys than `limit`.")


class TxnAnswer(Answer):
    revision: int
    succeeded: bool = Field(
        description="True if all comparisons held and `then` was done; false if `else` was done."
    )
    results: list[OpAnswer] = Field(
        description="Results of the operations that were done, in their order."
    )


def key_answer(item: KeyValue) -> KeyAnswer:
    return KeyAnswer(
        key=item.key.decode(),
        value=base64.b64encode(item.value).decode(),
        create_revision=item.created,
        mod_revision=item.modified,
        version=item.version,
        session=item.session,
    )


def encode_key(item: KeyValue) -> bytes:
    """Returns the JSON of `key_answer`, without building the model."""
    return msgspec.json.encode(_key_json(item))


def encode_key_page(revision: int, items: Sequence[KeyValue], has_more: bool) -> bytes:
    """Returns the JSON of a `KeyPage`, without building the models."""
    after = items[-1].key.decode() if has_more and items else None
    listed = [_key_json(item) for item in items]
    return msgspec.json.encode({"revision": revision, "items": listed, "next": after})


def _key_json(item: KeyValue) -> _KeyJson:
    return _KeyJson(
        item.key.decode(), item.value, item.created, item.modified, item.version, item.session
    )


def revision_answer(fact: KeysChanged) -> RevisionAnswer:
    changes = [
        ChangeAnswer(type="delete", key=c.key.decode())
        if c.value is None
        else ChangeAnswer(
            type="put",
            key=c.key.decode(),
            value=base64.b64encode(c.value).decode(),
            create_revision=c.created,
            version=c.version,
            session=c.session,
        )
        for c in fact.changes
    ]
    return RevisionAnswer(revision=fact.revision, changes=changes)


def key_bytes(text: str, field: str) -> bytes:
    """Returns the key in UTF-8. Raises InvalidInput if the text contains a lone surrogate."""
    try:
        return text.encode()
    except UnicodeEncodeError:
        raise InvalidInput([Problem("is not valid Unicode text", field=field)]) from None


def value_bytes(text: str, field: str) -> bytes:
    """Decodes a value. Raises InvalidInput if it is not base64."""
    try:
        return base64.b64decode(text, validate=True)
    except (binascii.Error, ValueError):
        message = "must be base64 with padding"
        raise InvalidInput([Problem(message, field=field, found=repr(text[:60]))]) from None
