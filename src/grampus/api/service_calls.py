"""A request that the API sends to a service through the gateway, and its response."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from grampus.domain.answer_quality import Filled, Quality


class ServiceCall(NamedTuple):
    path: str
    #: The headers that say who calls.
    credentials: Mapping[str, str]
    #: The body of a POST; None for a GET.
    json: bytes | None = None
    timeout_s: float = 5.0
    #: A longer response is cut off.
    max_bytes: int = 1 << 20


class ServiceReply(NamedTuple):
    status: int
    body: bytes
    is_cut: bool = False
    #: The model version that has answered, such as `delay@3`, if the service says so.
    version: str = ""
    output: Quality = Quality.GOOD
    filled: Filled = frozenset()
