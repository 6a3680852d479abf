"""What the API answers about quotas."""

from __future__ import annotations

from msgspec import Struct


class QuotaInfo(Struct, frozen=True, kw_only=True):
    """The limits of the team whose names match `pattern`. None means no limit."""

    pattern: str
    slots: int | None = None
    gpus: int | None = None
    priority: int | None = None
