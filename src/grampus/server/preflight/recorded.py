"""Chooses the recorded requests that a preflight replays, and holds the answers to them."""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Any
from urllib.parse import unquote

import msgspec

from grampus.api.service_calls import ServiceReply
from grampus.datasets.records.bodies import inflate, split_json
from grampus.datasets.records.listing import Difference
from grampus.datasets.records.rows import UNREADABLE, split_request
from grampus.datasets.records.segments import Record
from grampus.domain.answer_quality import UNLOGGED
from grampus.domain.service import service_path
from grampus.ledger.services.queries.preflights import Preflight
from grampus.server.preflight.comparison.outputs import (
    MAX_DEPTH,
    Pair,
    Place,
    read_answer,
    split_rows,
)

MAX_REQUESTS = 100
#: A request that took longer isn't replayed.
MAX_DURATION_MS = 10_000
#: If an output has only a few labels, extra requests bring each of them up to `_PER_LABEL`.
_MAX_LABELS, _PER_LABEL, _MAX_EXTRA, _MAX_SEARCHED_BYTES = 20, 12, 40, 8 << 20
#: The characters of an example's input, and of each answer.
_MAX_SHOWN = 400
_BOUNDARY = re.compile(rb"--([\w'()+,./:=?-]{1,70})\r\n")


@dataclass
class Recorded:
    #: Below the path of the service.
    path: str
    body: bytes
    headers: dict[str, str]
    record: Record
    #: True if it was chosen for its rare label, and not at random.
    is_extra: bool = False
    #: True if only a gateway's memory has it. Then nothing of it may be stored or shown.
    is_private: bool = False
    #: How often it got no answer in this preflight.
    losses: int = 0

    def answer_of(self, model: str) -> ServiceReply | None:
        """Returns the recorded response, if it came from this version."""
        body = inflate(self.record.response)
        return ServiceReply(200, body) if body and self.record.version == model else None


@dataclass
class Answered:
    """The bodies with which both versions have answered a recorded request, or an example."""

    request: Recorded | None
    live: bytes
    new: bytes
    #: The live version's second answer, if it was asked twice.
    again: bytes | None = None

    def has_difference(self) -> bool:
        return self.live != self.new and split_rows(self.live) != split_rows(self.new)

    def read(self) -> Pair:
        again = None if self.again is None else read_answer(self.again)
        pair = Pair(read_answer(self.live), read_answer(self.new), again)
        if self.request is None:
            return pair
        asked = len(split_request(self.request.record))
        return pair._replace(
            asked=asked, is_extra=self.request.is_extra, is_private=self.request.is_private
        )

    def show(self, row: int, preflight: Preflight) -> Difference:
        assert self.request is not None
        record = self.request.record
        asked, live, new = split_request(record), split_rows(self.live), split_rows(self.new)
        rows = slice(row, row + 1) if len(asked) == len(live) == len(new) else slice(_MAX_SHOWN)
        return Difference(
            at=record.at,
            id=record.id.decode(errors="replace")[:_MAX_SHOWN],
            input=_show(asked[rows]) if asked else f"{len(self.request.body):,} bytes",
            live_model=preflight.live.model,
            live_output=_show(live[rows]),
            revision=preflight.following.number,
            model=preflight.following.model,
            output=_show(new[rows]),
        )


def _show(rows: list[Any]) -> str:
    shown = [_tidy(each, MAX_DEPTH) for each in rows]
    text = msgspec.json.encode(shown[0] if len(shown) == 1 else shown).decode()
    return text if len(text) <= _MAX_SHOWN else text[:_MAX_SHOWN] + "…"


def _tidy(value: Any, depth: int) -> Any:
    """Leaves out the envelope and the last decimals, so that two answers fit side by side."""
    match value:
        case dict() | list() if not depth:
            return "…"
        case {"predictions": inner, **others} if not others:
            return _tidy(inner, depth - 1)
        case dict():
            return {key: _tidy(each, depth - 1) for key, each in value.items()}
        case list():
            return [_tidy(each, depth - 1) for each in value[:_MAX_SHOWN]]
        case float():
            return round(value, 3) if abs(value) >= 1 else float(f"{value:.4g}")
        case bytes():
            return f"data with the checksum {value[:4].hex()}"
    return value


def choose_requests(service: str, records: Iterable[Record]) -> list[Recorded]:
    """Returns different requests that have succeeded, and that any version could have got."""
    found: dict[tuple[str, bytes], Recorded] = {}
    size = 0
    for record in records:
        path = unquote(record.path).removeprefix(service_path(service))
        if not record.has_succeeded or record.has_query or record.duration_ms > MAX_DURATION_MS:
            continue
        is_plain = re.fullmatch(r"(/[\w:-][\w.:-]*)*/?", path) and "/versions/" not in path
        has_room = len(found) < MAX_REQUESTS or size < _MAX_SEARCHED_BYTES
        if is_plain and has_room and (body := inflate(record.request)):
            found[path, body] = Recorded(path, body, _headers(record, body), record)
            size += len(body)
    requests = list(found.values())
    return requests[:MAX_REQUESTS] + _find_rare(requests)


def choose_recent(service: str, records: Iterable[Record]) -> list[Recorded]:
    """Like `choose_requests`, for those that aren't recorded."""
    return [
        replace(each, headers=each.headers | {UNLOGGED: "true"}, is_private=True)
        for each in choose_requests(service, records)
    ]


def name_requests(requests: Iterable[Recorded | None]) -> str:
    is_private = any(each is not None and each.is_private for each in requests)
    return "recent requests" if is_private else "recorded requests"


def _find_rare(requests: list[Recorded]) -> list[Recorded]:
    """Returns further requests for the labels that the first ones hardly have. Otherwise, a model
    that never finds fraud would agree with one that does."""
    seen: defaultdict[Place, Counter[Any]] = defaultdict(Counter)
    rare = []
    for at, each in enumerate(requests):
        labels = {
            (place, value)
            for row in read_answer(inflate(each.record.response) or b"").rows
            for place, cell in row.items()
            for value in cell.values
        }
        labels = {(place, value) for place, value in labels if len(seen[place]) <= _MAX_LABELS}
        for place, value in labels:
            seen[place][value] += 1
        if at >= MAX_REQUESTS:
            rare.append((each, {place for place, x in labels if seen[place][x] <= _PER_LABEL}))
    return [
        replace(each, is_extra=True)
        for each, places in rare
        if any(len(seen[place]) <= _MAX_LABELS for place in places)
    ][:_MAX_EXTRA]


def _headers(record: Record, body: bytes) -> dict[str, str]:
    headers = {"Ignore-Unknown-Inputs": "true"} if record.is_lenient else {}
    kind = "application/octet-stream"
    if record.is_csv:
        kind = "text/csv"
    elif form := _BOUNDARY.match(body):
        kind = f'multipart/form-data; boundary="{form[1].decode()}"'
    else:
        with suppress(*UNREADABLE):
            if binary := split_json(body)[1]:
                headers["Inference-Header-Content-Length"] = str(len(body) - len(binary))
            else:
                kind = "application/json"
    return headers | {"Content-Type": kind}
