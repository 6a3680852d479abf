"""Knows who is listening to a topic. Each server keeps its own listeners in memory, and asks the
others for theirs, so listening writes nothing to the log."""

from __future__ import annotations

from collections import Counter
from collections.abc import Awaitable, Callable, Iterator, Mapping
from contextlib import contextmanager

from grampus.api.run_notifier import MAX_STREAMS
from grampus.domain.access.caller import Caller
from grampus.domain.access.shares import describe_account, share_of
from grampus.errors import Overloaded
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
        self._by_account = Counter[str]()
        self.ask_others: AskOthers = _no_others

    def check_share(self, account: str, streams: int) -> None:
        """Raises Overloaded if the account holds its share of the server's streams, of which
        `streams` are open. The others need them for listeners, logs and the events of runs."""
        held = self._by_account[account]
        if account and held and held >= (share := share_of(MAX_STREAMS, streams - held)):
            raise Overloaded(
                f"this server has no room for more listeners of {describe_account(account)}, whose"
                f" share is {share}: close some, or use another server",
                retry_after=5,
            )

    @contextmanager
    def listening(
        self, topics: tuple[str, ...], name: str, caller: Caller, host: str
    ) -> Iterator[None]:
        stream = object()
        self._streams[stream] = topics, Listener(name, caller.user, host, self._server)
        self._by_account[caller.account] += 1
        try:
            yield
        finally:
            del self._streams[stream]
            self._by_account -= Counter([caller.account])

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
