"""Defines the answers about secrets and connections, without their values."""

from __future__ import annotations

from datetime import datetime

from msgspec import Struct


class SecretInfo(Struct, frozen=True, kw_only=True):
    """A secret.

    `workflows`: pattern of the workflows that may read it.
    `revision`: that of the last change. `author`: who has made it.
    `locked`: True if the cluster lacks the key that opens it.
    `limited`: True if nobody has chosen its workflows, so that it reaches only those that existed
        at the upgrade or the first user.
    """

    name: str
    workflows: str
    changed: datetime
    author: str
    revision: int = 0
    locked: bool = False
    limited: bool = False


class ConnectionInfo(Struct, frozen=True, kw_only=True):
    """A connection: like `SecretInfo`, with its `kind` and its `fields`.

    In the fields, `***` stands for what is secret."""

    name: str
    workflows: str
    changed: datetime
    author: str
    kind: str
    fields: dict[str, str]
    revision: int = 0
    locked: bool = False
    limited: bool = False


class VariableInfo(SecretInfo, frozen=True, kw_only=True):
    """An Airflow variable or connection. `kind` is "variable" or "connection"."""

    kind: str
