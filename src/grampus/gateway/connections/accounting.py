"""Counts, logs and records one request, under its ID.

A request is counted when it ends, with the time since its arrival. One that is sent again also
counts for the replica that didn't answer it.
"""

from __future__ import annotations

from binascii import hexlify
from collections.abc import Iterator
from itertools import chain
from random import randbytes, random

from grampus.datasets.records.bodies import inflate
from grampus.domain.answer_quality import Filled, Quality, is_miss, rate_answer
from grampus.gateway.connections.carrier import Carrier
from grampus.gateway.connections.interfaces import Client
from grampus.gateway.connections.kept_body import KeptBody
from grampus.gateway.core.answer_head import NO_MARKS, REQUEST_ID
from grampus.gateway.core.inference_id import BodyEnds, fits_a_header, read_inference_id
from grampus.gateway.core.request import Request
from grampus.gateway.core.tally import Tally
from grampus.gateway.recorder import Sample
from grampus.ledger.services.queries.views import EndpointView

#: Statuses by which the tally counts requests without an answer: the client has left, or the
#: replica was lost.
LEFT, LOST = 0, 502
#: The status with which a bug of Grampus is counted: as an error, but not as one of the version.
_NOT_FAILED = 400


def _draw_ids() -> list[bytes]:
    """Drawing them one by one takes several times as long."""
    return hexlify(randbytes(16 * 256), b" ", 16).split()


_IDS: Iterator[bytes] = chain.from_iterable(iter(_draw_ids, None))


class Accounting:
    """The part of an `Exchange` that keeps track of its outcome."""

    __slots__ = (
        "_arrived",
        "_carrier",
        "_doubted",
        "_is_drawn",
        "_is_pinned",
        "_status",
        "_tally",
        "client",
        "id",
        "marks",
        "now",
        "request",
        "sample",
    )  # fmt: skip

    def __init__(self, client: Client, carrier: Carrier, request: Request) -> None:
        self.client = client
        self.request = request
        self.now = carrier.now
        #: b"" at a relay, because the gateway adds the ID.
        self.id = request.headers.request_id or next(_IDS)
        #: What the present replica has said about its answer.
        self.marks = NO_MARKS
        #: None unless the request is being recorded.
        self.sample: Sample | None = None
        self._is_drawn = False
        self._carrier = carrier
        self._arrived = self.now()
        self._status = 0
        #: Where the request counts when it ends; None if it isn't one to a service.
        self._tally: Tally | None = None
        #: True if the request names a version.
        self._is_pinned = False
        #: The version that has handled the request poorly, if another one has got it since.
        self._doubted: tuple[Tally, Quality, Filled] | None = None

    def with_id(self, headers: list[tuple[bytes, bytes]]) -> list[tuple[bytes, bytes]]:
        """Returns the headers of an answer with the ID. A service may choose one itself."""
        if not self.id:
            return headers
        for name, value in headers:
            if name.lower() == b"x-request-id":
                self.id = self.request.headers.request_id or value or self.id
                return headers
        return [*headers, (REQUEST_ID, self.id)]

    def _rate(self, status: int, view: EndpointView) -> Quality | None:
        """Returns None unless this is a model's answer to a request for a prediction."""
        if view.model and self.request.method == b"POST":
            output = self.marks.output
            return output if status == 200 else rate_answer(status, output)
        return None

    def _count(self, status: int) -> None:
        tally, self._tally = self._tally, None
        if tally is not None and not self.request.headers.is_preflight:
            tally.add(status, self.now() - self._arrived)
            if self._is_pinned:
                tally.add_pinned(status)

    def _count_answer(self, status: int, view: EndpointView) -> None:
        """Counts the answer of a replica, whether or not the client gets it."""
        tally, quality = self._tally, self._rate(status, view)
        marks = self.marks
        filled = marks.filled
        if marks.is_pinned:
            self._is_pinned = True
        self._count(_NOT_FAILED if marks.is_own_fault else status)
        if tally is None or quality is None:
            return
        if self._is_pinned:
            # A 404 is for another version, and the requests of preflights aren't traffic.
            if not (status == 404 or self.request.headers.is_trial or view.is_held):
                tally.add_named(quality, filled if status < 300 else NO_MARKS.filled)
            return
        if self._doubted is None:
            tally.add_prediction(quality, filled if status < 300 else NO_MARKS.filled)
            if quality:
                self._doubted = tally, quality, filled
            return
        # A second opinion isn't part of this version's own share of the requests.
        doubted, its_quality, its_filled = self._doubted
        if doubted is not tally and is_miss(its_quality, its_filled, quality, filled):
            doubted.missed += 1

    def _draw(self, view: EndpointView, body: KeptBody | None) -> None:
        """Decides once whether to record the request. A preflight's requests aren't traffic."""
        request, settings, self._is_drawn = self.request, view.record, True
        if settings is None or body is None or random() >= settings.sample:
            return
        if request.method != b"POST" or request.headers.is_trial or view.is_held:
            return
        if b"/v2/repository/" not in request.target:
            sample = self.sample = Sample(view.workflow, settings)
            if body.size:
                sample.add_to_request(body.encode(False, False))
                self._adopt_id(sample)

    def _adopt_id(self, sample: Sample) -> None:
        """A V2 client looks for its record under the `id` that it has put in the body."""
        sample.id = self._read_id(sample.ends or sample.request)
        if fits_a_header(sample.id):
            self.id = sample.id

    def _read_id(self, body: BodyEnds | bytearray | None) -> bytes:
        request = self.request
        if not body or request.headers.request_id:
            return b""
        if not request.target.partition(b"?")[0].endswith(b"/infer"):
            return b""
        if isinstance(body, BodyEnds):
            return body.read_id()
        plain = inflate(bytes(body))
        return BodyEnds(body).read_id() if plain is None else read_inference_id(plain)

    def _record(self, sample: Sample, view: EndpointView | None, is_received: bool) -> None:
        self.sample = None
        if not is_received:
            sample.id = sample.id or self._read_id(sample.ends or BodyEnds(sample.request or b""))
            sample.request = None
        if not sample.id and view is not None and view.model:
            # It may have been in the middle of a long request, but a model repeats it.
            sample.id = self._read_id(sample.response)
        if (recorder := self._carrier.recorder) is not None:
            took = self.now() - self._arrived
            recorder.add(sample, self.request, self.id, self._status, took, view)

    def _log(self, view: EndpointView | None) -> None:
        if (access_log := self._carrier.access_log) is not None:
            took = self.now() - self._arrived
            sender = self.request.headers.sender or self.client.peer
            access_log.add(self.request, sender.address, self._status, took, view, self.id)
