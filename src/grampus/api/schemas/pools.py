"""Bodies of the routes for pools."""

from __future__ import annotations

from pydantic import Field, field_validator

from grampus.api.schemas.base import Answer, Request, RunIdText, Time
from grampus.domain.scalars.rate import NO_RATE, parse_rate
from grampus.domain.validation.task import MAX_PLACES


class PoolRequest(Request):
    places: int = Field(
        ge=0,
        le=MAX_PLACES,
        description="How many places can be in use at once. 0 starts nothing more.",
        examples=[3],
    )
    rate: str | None = Field(
        None,
        max_length=64,
        description="How many attempts may start in a period, or `none`. Without it, a pool keeps"
        " its rate, except in a deployment.",
        examples=["60/1m"],
    )

    @field_validator("rate")
    @classmethod
    def _normalize_rate(cls, rate: str | None) -> str | None:
        if rate is None:
            return None
        return "" if rate == NO_RATE else str(parse_rate(rate))


class PoolHolder(Answer):
    """An attempt that has places in the pool."""

    run: RunIdText
    task: str
    attempt: int
    worker: str
    started: Time
    places: int


class PoolAnswer(Answer):
    name: str = Field(examples=["warehouse"])
    places: int
    used: int = Field(description="Places in use. More than `places` after these were reduced.")
    waiting: int = Field(description="How many tasks could start, and wait for a place.")
    holders: list[PoolHolder] = Field(description="Who has places, the oldest first: at most 100.")
    workflows: list[str] = Field(description="Workflows whose newest version uses the pool.")
    changed: Time
    author: str
    rate: str | None = Field(None, description="How many attempts may start in a period.")


class PoolList(Answer):
    items: list[PoolAnswer]
