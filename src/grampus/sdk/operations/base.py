"""Base class of all operations, with the connection to the servers."""

from __future__ import annotations

from grampus.http_client.transport import Transport
from grampus.sdk.http.documents import Documents


class Operations:
    """Base of the classes from which `Client` inherits. Each has the operations of one subject."""

    def __init__(self, transport: Transport) -> None:
        self._transport = transport
        self._api = Documents(transport)
