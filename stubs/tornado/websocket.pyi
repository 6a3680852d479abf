from asyncio import Future
from collections.abc import Callable

from tornado.iostream import IOStream
from tornado.web import RequestHandler

class WebSocketClosedError(Exception): ...

class WebSocketProtocol:
    stream: IOStream
    def is_closing(self) -> bool: ...

class WebSocketHandler(RequestHandler):
    #: None after the connection has closed.
    ws_connection: WebSocketProtocol | None
    close_code: int | None
    on_pong: Callable[[bytes], None]
    def get_argument(self, name: str, default: str) -> str: ...
    def set_nodelay(self, value: bool) -> None: ...
    def write_message(self, message: str | bytes, binary: bool = False) -> Future[None]: ...
    def close(self, code: int | None = None, reason: str | None = None) -> None: ...
