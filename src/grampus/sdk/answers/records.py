"""The requests that a service has recorded."""

from __future__ import annotations

from datetime import datetime

from msgspec import Struct


class RecordedRequest(Struct, frozen=True, kw_only=True):
    """One request with its response."""

    id: str
    time: datetime
    #: The model that has answered, such as "delay@3", or "".
    version: str
    revision: int
    status: int
    duration_ms: float
    path: str
    rows: int
    #: Its values as JSON, or else its body. A long one is cut, and ends with "…".
    input: str
    output: str
    #: Why values are missing, or "".
    note: str


class Difference(Struct, frozen=True, kw_only=True):
    """A recorded request that two versions answer differently. Long values are cut."""

    id: str
    input: str
    live_model: str
    live_output: str
    #: The revision that was tried, with its model and its answer.
    revision: int
    model: str
    output: str


class ServiceRecords(Struct, frozen=True, kw_only=True):
    """Some records of a service, the newest first, and the totals of all."""

    items: list[RecordedRequest]
    #: The share of requests that is being recorded, from 0 to 1.
    sample: float
    stored: int
    size: int
    #: How many sampled requests couldn't be stored.
    dropped: int
    #: Examples from the last preflight.
    differences: tuple[Difference, ...] = ()
