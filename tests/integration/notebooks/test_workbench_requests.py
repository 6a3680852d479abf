"""Requests of pages while the kernel starts again."""

from __future__ import annotations

import asyncio

import pytest

pytestmark = pytest.mark.workbench


def test_requests_wait_until_the_kernel_is_heard_again(monkeypatch):
    """Otherwise a cell runs that nobody hears, and its page waits without end."""
    from jupyter_server.services.kernels.connection.channels import ZMQChannelsWebsocketConnection

    from grampus.workbench.page_connection import PageConnection

    passed: list[str] = []
    asked: list[object] = []

    def take(connection: object, request: str) -> None:
        passed.append(request)

    async def ask(connection: object, page: object) -> None:
        asked.append(page)

    monkeypatch.setattr(ZMQChannelsWebsocketConnection, "handle_incoming_message", take)
    monkeypatch.setattr(PageConnection, "_until_subscribed", ask)
    monkeypatch.setattr(PageConnection, "has_published", asyncio.Event())

    class Page:
        def add(self, *_: object, **__: object) -> None: ...

    async def story() -> None:
        connection, gone = (PageConnection.__new__(PageConnection) for _ in range(2))
        connection.session_key, gone.session_key = "a", "b"
        monkeypatch.setattr(PageConnection, "pages", {"a": Page(), "b": Page()})
        for request in "first", "second":
            connection.handle_incoming_message(request)
        gone.handle_incoming_message("of a page that has gone")
        del PageConnection.pages["b"]
        await asyncio.sleep(0)
        assert (passed, len(asked)) == ([], 1)
        PageConnection.publish([[b"anything"]], may_wait=False)
        connection.handle_incoming_message("third")

    asyncio.run(story())
    assert passed == ["first", "second", "third"]
