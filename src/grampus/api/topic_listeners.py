"""Knows who is listening to a topic. Each server keeps its own listeners in memory, and asks the
others for theirs, so listening writes nothing to the log."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterator, Mapping
from contextlib import contextmanager

from grampus.protocol.listeners import Listener, Listeners

#: Number of listeners that each server names.
MAX_NAMED = 100
#: Returns the listeners of a topic at each other server by its name, or None if it doesn't answer.
AskOthers = Callable[[str], Awaitable[Mapping[str, Listeners | None]]]


async def _no_others(topic: str) -> Mapping[str, Listeners | None]:
    return {}


class TopicListeners:
    def __init__(self, server: str = "") -> None:
        self._server = server
        self._streams: dict[object, tuple[tuple[str, ...], Listener]] = {}
        self.ask_others: AskOthers = _no_others

    @contextmanager
    def listening(self, topics: tuple[str, ...], name: str, user: str, host: str) -> Iterator[None]:
        stream = object()
        self._streams[stream] = topics, Listener(name, user, host, self._server)
        try:
            yield
        finally:
            del self._streams[stream]

    def here(self, topic: str) -> Listeners:
        found = [listener for topics, listener in self._streams.values() if topic in topics]
        return Listeners(len(found), tuple(found[:MAX_NAMED]))

    async def everywhere(self, topic: str) -> tuple[Listeners, list[str]]:
        """Returns the listeners at all servers, and the names of servers that didn't answer."""
        others = await self.ask_others(topic)
        answers = [self.here(topic), *(each for each in others.values() if each is not None)]
        items = [listener for answer in answers for listener in answer.items]
        items.sort(key=lambda each: (not each.name, each.name, each.host))
        silent = sorted(name for name, answer in others.items() if answer is None)
        return Listeners(sum(each.count for each in answers), tuple(items)), silent
