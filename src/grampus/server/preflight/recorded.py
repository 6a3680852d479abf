"""Chooses the recorded requests that a preflight replays, and restores their headers."""

from __future__ import annotations

import re
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass
from urllib.parse import unquote

from grampus.datasets.records.bodies import inflate, split_json
from grampus.datasets.records.rows import UNREADABLE
from grampus.datasets.records.segments import Record
from grampus.domain.service import service_path

MAX_REQUESTS = 100
#: A request that took longer isn't replayed.
MAX_DURATION_MS = 10_000
_BOUNDARY = re.compile(rb"--([\w'()+,./:=?-]{1,70})\r\n")


@dataclass
class Recorded:
    #: Below the path of the service.
    path: str
    body: bytes
    headers: dict[str, str]
    #: The model that has answered it.
    version: str
    #: How often it got no answer in this preflight.
    losses: int = 0


def choose_requests(service: str, records: Iterable[Record]) -> list[Recorded]:
    """Returns different requests that have succeeded, and that any version could have got."""
    found: dict[tuple[str, bytes], Recorded] = {}
    for record in records:
        path = unquote(record.path).removeprefix(service_path(service))
        if not record.has_succeeded or record.has_query or record.duration_ms > MAX_DURATION_MS:
            continue
        is_plain = re.fullmatch(r"(/[\w:-][\w.:-]*)*/?", path) and "/versions/" not in path
        if is_plain and (body := inflate(record.request)) and len(found) < MAX_REQUESTS:
            found[path, body] = Recorded(path, body, _headers(record, body), record.version)
    return list(found.values())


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
