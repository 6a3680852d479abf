"""Bodies of the routes for quotas."""

from __future__ import annotations

from pydantic import Field

from grampus.api.schemas.base import Answer, Request
from grampus.api.schemas.runs.runs import PRIORITY

_MAX_AMOUNT = 1_000_000
_SLOTS = "How many slots the team can use at once."
_GPUS = "How many GPUs its tasks and services can use at once."
_PRIORITY = "Its highest priority, that of run and task added up. A higher one counts as this."


class QuotaRequest(Request):
    """A limit that is absent or null stays as it is."""

    slots: int | None = Field(None, ge=0, le=_MAX_AMOUNT, description=_SLOTS, examples=[16])
    gpus: int | None = Field(None, ge=0, le=_MAX_AMOUNT, description=_GPUS)
    priority: int | None = Field(None, ge=-2 * PRIORITY, le=2 * PRIORITY, description=_PRIORITY)


class QuotaAnswer(Answer):
    """The limits of a team. Null means no limit."""

    pattern: str = Field(examples=["ml_*"])
    slots: int | None = Field(description=_SLOTS)
    gpus: int | None = Field(description=_GPUS)
    priority: int | None = Field(description=_PRIORITY)


class QuotaUsageAnswer(Answer):
    """What a team is using now."""

    slots: int
    gpus: float
    waiting: dict[str, int] = Field(
        description="Number of tasks that are ready and haven't started, for whatever reason, by"
        " workflow.",
        examples=[{"ml_train": 3}],
    )


class QuotaList(Answer):
    items: list[QuotaAnswer]
    usage: dict[str, QuotaUsageAnswer] = Field(
        description="By pattern; empty unless you ask for it."
    )
