"""Calls operations by their IDs, without a client library, whose work would count too."""

import asyncio
import gzip
import re
from contextlib import nullcontext
from typing import NamedTuple
from urllib.parse import unquote, urlencode

import msgspec

from tests.integration.api_node import TOKEN
from tests.integration.limits.meter import Cost

PIECE = 256 * 1024


class Measured(NamedTuple):
    operation: str
    address: str
    cost: Cost
    #: The size of both bodies, as they were sent.
    mebibytes: float
    #: The number of pieces in the response.
    pieces: int
    is_refused: bool


class Client:
    """Keyword arguments fill in the path, and the remaining ones are the query."""

    def __init__(self, node, meter=None, selected=(), report=None):
        self.node, self._meter, self._selected, self._report = node, meter, selected, report
        self.backend = node.app.state.shared.backend
        self.routes = {
            each.operation_id: each for each in node.app.routes if vars(each).get("operation_id")
        }

    async def check(self, operation, body=None, /, **options):
        """For a request that later ones don't depend on. It is left out unless it's selected."""
        if not self._selected or operation in self._selected:
            await self.send(operation, body, **options)

    async def call(self, operation, body=None, /, **options):
        """Returns the JSON of the response."""
        return msgspec.json.decode(_unpack(await self.send(operation, body, **options)) or b"null")

    async def send(
        self,
        operation,
        body,
        /,
        bearer=TOKEN,
        pieces=None,
        method="",
        query=(),
        is_refused=False,
        request_key="",
        switches=False,
        **values,
    ):
        """A stream without an end is closed after `pieces`."""
        route = vars(self.routes[operation])  # Its first use must be left to the request.
        path = re.sub(r"{(\w+)(:path)?}", lambda name: str(values.pop(name[1])), route["path"])
        values.update(query)
        data = (
            body if isinstance(body, bytes) else b"" if body is None else msgspec.json.encode(body)
        )
        headers = {
            "host": "localhost:8470",
            "authorization": f"Bearer {bearer}",
            "user-agent": "limits",
            "accept-encoding": "gzip",
            "content-type": "application/json",
            "content-length": str(len(data)),
            **({"idempotency-key": request_key} if request_key else {}),
            **({"upgrade": "websocket"} if switches else {}),
        }
        scope = {
            "type": "http", "http_version": "1.1", "scheme": "http", "root_path": "",
            "method": method or min(route.get("_options", route)["methods"]),
            "path": unquote(path), "raw_path": path.encode(),
            "query_string": urlencode(values).encode(),
            "headers": [(name.encode(), value.encode()) for name, value in headers.items()],
            "client": ("127.0.0.1", 1), "server": ("127.0.0.1", 8470),
        }  # fmt: skip
        exchange = _Exchange(data, pieces)
        with self._meter.measuring() if self._meter else nullcontext() as cost:
            await asyncio.create_task(self.node.app(scope, exchange.receive, exchange.send))
        content = b"".join(exchange.received)
        assert exchange.status // 100 == (4 if is_refused else 2), (
            operation,
            exchange.status,
            _unpack(content)[:600],
        )
        if self._meter:
            address = f"{path}?{urlencode(values)}".removeprefix("/api/v1").rstrip("?")
            self._report(
                Measured(
                    operation,
                    address,
                    cost,
                    (len(data) + len(content)) / 2**20,
                    len(exchange.received),
                    is_refused,
                )
            )
        return content


def _unpack(content):
    return gzip.decompress(content) if content.startswith(b"\x1f\x8b") else content


class _Exchange:
    def __init__(self, body, most_pieces):
        self._unsent = [body[at : at + PIECE] for at in range(0, len(body) or 1, PIECE)]
        self._most_pieces, self._has_enough = most_pieces, asyncio.Event()
        self.status, self.received = 0, []

    async def receive(self):
        if not self._unsent:
            await self._has_enough.wait()
            return {"type": "http.disconnect"}
        await asyncio.sleep(0)
        return {
            "type": "http.request",
            "body": self._unsent.pop(0),
            "more_body": bool(self._unsent),
        }

    async def send(self, message):
        """Like a fast client's socket, it never makes the server wait."""
        self.status = message.get("status", self.status)
        if message.get("body"):
            self.received.append(message["body"])
        if len(self.received) == self._most_pieces:
            self._has_enough.set()
