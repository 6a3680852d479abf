"""Messages by which a server asks another one who is listening to a topic there."""

from __future__ import annotations

from msgspec import Struct


class GetListeners(Struct, frozen=True, array_like=True, tag="ask-listeners"):
    """Answered by Listeners."""

    topic: str


class Listener(Struct, frozen=True, array_like=True):
    #: The name under which it listens, and its user; each may be "".
    name: str
    user: str
    #: The address from which it has connected, and to which server.
    host: str
    server: str


class Listeners(Struct, frozen=True, array_like=True, tag="listeners-told"):
    """The number of listeners, and the first of them."""

    count: int
    items: tuple[Listener, ...]
