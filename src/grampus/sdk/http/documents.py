"""Decodes the JSON responses of the API as values of a given type: one value, a list, or pages.

A response that does not fit the type raises ProtocolError with the path of the request. `transport`
selects the server, repeats requests and raises the errors of the server.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, TypeVar

import msgspec

from grampus.errors import ProtocolError
from grampus.http_client.transport import Transport

T = TypeVar("T")
API = "/api/v1"
#: Number of items in one request, unless the caller sets another.
PAGE_SIZE = 100


class _Page(msgspec.Struct):
    items: list[msgspec.Raw]
    next: str | None = None


class Documents:
    """Requests for JSON documents. All paths are relative to `/api/v1`."""

    def __init__(self, transport: Transport) -> None:
        self._transport = transport

    def get(
        self, path: str, answer: type[T], query: Mapping[str, Any] | None = None, *, wait: int = 0
    ) -> T:
        """Returns the response to a GET as a value of type `answer`. `wait`: see
        `Transport.request`."""
        return self._ask("GET", path, answer, query=query, wait=wait)

    def get_definition(
        self, path: str, answer: type[T], query: Mapping[str, Any], passwords: bool
    ) -> T:
        """Returns an answer with a definition. Its URLs contain their passwords only if `passwords`
        is True."""
        return self.get(path, answer, {**query, "passwords": "true" if passwords else None})

    def post(
        self,
        path: str,
        answer: type[T],
        body: object = None,
        *,
        query: Mapping[str, Any] | None = None,
        headers: Mapping[str, str] | None = None,
        idempotent: bool = True,
        work: int = 0,
    ) -> T:
        """Sends `body` as JSON, and returns the response as a value of type `answer`.

        `idempotent`, `work`: see `Transport.request`."""
        return self._ask(
            "POST", path, answer, query=query, body=body, headers=headers, idempotent=idempotent,
            work=work,
        )  # fmt: skip

    def put(self, path: str, answer: type[T], body: object, *, idempotent: bool = True) -> T:
        """Like `post`, for a document that is replaced."""
        return self._ask("PUT", path, answer, body=body, idempotent=idempotent)

    def delete(
        self, path: str, answer: type[T], query: Mapping[str, Any], *, idempotent: bool = True
    ) -> T:
        """Returns the response to a DELETE as a value of type `answer`."""
        return self._ask("DELETE", path, answer, query=query, idempotent=idempotent)

    def do(
        self,
        method: str,
        path: str,
        *,
        headers: Mapping[str, str] | None = None,
        idempotent: bool = True,
    ) -> None:
        """Sends a request whose response has no content of interest."""
        self._transport.request(method, API + path, headers=headers, idempotent=idempotent)

    def _ask(self, method: str, path: str, answer: type[T], **more: Any) -> T:
        response = self._transport.request(method, API + path, **more)
        try:
            return msgspec.json.decode(response.content, type=answer)
        except msgspec.DecodeError as error:
            where = f"{method} {API}{path}"
            raise ProtocolError(f"the response to {where} is invalid: {error}") from error

    def items(self, path: str, item: type[T], query: Mapping[str, Any] | None = None) -> list[T]:
        """Returns the items of a list that the server sends in one response."""
        return [_decode_item(raw, item, path) for raw in self.get(path, _Page, query).items]

    def pages(
        self,
        path: str,
        item: type[T],
        query: Mapping[str, Any] | None = None,
        *,
        limit: int | None = None,
        size: int = PAGE_SIZE,
    ) -> Iterator[T]:
        """Yields all items of a list, or the first `limit`. Requests `size` items at a time."""
        cursor: str | None = None
        left = limit
        while left is None or left > 0:
            count = size if left is None else min(left, size)
            page = self.get(path, _Page, {**(query or {}), "limit": count, "cursor": cursor})
            items = page.items if left is None else page.items[:left]
            for raw in items:
                yield _decode_item(raw, item, path)
            left = None if left is None else left - len(items)
            cursor = page.next
            if cursor is None or not page.items:
                return


def _decode_item(raw: msgspec.Raw, kind: type[T], path: str) -> T:
    try:
        return msgspec.json.decode(raw, type=kind)
    except msgspec.DecodeError as error:
        where = f"GET {API}{path}"
        raise ProtocolError(f"an item in the response to {where} is invalid: {error}") from error
