"""Defines the interfaces between client connection, exchange and endpoint connection."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Protocol

from grampus.gateway.core.answer_head import Marks
from grampus.gateway.core.forwarded import Sender
from grampus.gateway.core.request import Request
from grampus.gateway.recorder import Sample


class Client(Protocol):
    """The connection of a client, as exchanges and endpoint connections use it."""

    transport: asyncio.Transport
    #: The other end of the connection, with the address at which it has reached the gateway.
    peer: Sender
    #: When the last byte arrived or was sent, in s of the event loop; at most a second old.
    active: float
    #: True while the client reads too slowly. Nothing more should be sent then.
    is_full: bool

    def write(self, data: bytes) -> None: ...

    def on_activity(self) -> None:
        """Notes that data for the client has arrived, so that its connection does not time out."""
        ...

    def block(self, is_blocked: bool) -> None:
        """Stops reading from the client while its request cannot be passed on."""
        ...

    def abort(self) -> None:
        """Resets the connection, so that the client learns that its answer is incomplete."""
        ...

    def leave(self) -> bytes:
        """Gives its transport to a tunnel. Returns the bytes that have arrived for the tunnel."""
        ...


class Asker(Protocol):
    """A request that an endpoint answers, as the connection to the endpoint uses it."""

    request: Request
    #: True when the whole request has arrived.
    is_received: bool
    #: True if the connection of the client is closed after the answer.
    closes_client: bool
    #: For the header `X-Request-Id` of the answer, or b"".
    id: bytes
    marks: Marks
    #: Gets the body of the answer, if the request is being recorded.
    sample: Sample | None
    #: True if a relay whose attempt has no room may send the request back.
    may_be_sent_back: bool
    now: Callable[[], float]

    @property
    def client(self) -> Client: ...

    def may_be_sent_again(self) -> bool: ...

    def is_answered_better(self, status: int) -> bool:
        """Returns True if another version should answer, because this one has failed, refused the
        request, or returned no proper output."""
        ...

    def adapt(self, headers: list[tuple[bytes, bytes]]) -> list[tuple[bytes, bytes]]:
        """Returns the headers of the answer, with the paths that the client needs."""
        ...

    def with_id(self, headers: list[tuple[bytes, bytes]]) -> list[tuple[bytes, bytes]]: ...

    def on_answer_begins(self, status: int) -> None: ...

    def on_answered(self) -> None: ...

    def on_refused(self) -> None:
        """Sends the request to another replica, because nothing of it has reached the service."""
        ...

    def on_busy(self) -> None:
        """Looks for a place again, because a relay has sent the request back."""
        ...

    def on_rejected(self, status: int) -> None:
        """Sends the request to the live version, because the answer of the next one was discarded
        (see `is_answered_better`)."""
        ...

    def on_lost(self, reason: str) -> None:
        """Handles an answer that is missing or incomplete. `reason` completes "It received the
        request, then ..."."""
        ...

    def on_look(self) -> None:
        """Checks whether the answer is overdue. Called regularly if the endpoint has the next
        version of an update."""
        ...

    def on_silent(self) -> None:
        """Handles an endpoint that does not respond, though its connection is open."""
        ...

    def check_route(self) -> None:
        """Has the replica probed if the answer takes long. Called each second."""
        ...

    def on_cut_off(self, *, gives_up: bool) -> None:
        """Handles an endpoint whose machine cannot be reached. With `gives_up` the request ends
        even if it cannot be sent again."""
        ...

    def on_upgraded(self, answer: bytes, more: bytes) -> None:
        """Connects both sides by a tunnel, because the endpoint has accepted another protocol.
        `more` has arrived after the answer."""
        ...
