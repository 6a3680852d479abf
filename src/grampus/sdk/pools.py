"""Manages pools, which limit how many tasks use something at once. See `Client().pools`."""

from __future__ import annotations

import builtins

import msgspec

from grampus.http_client.transport import Transport
from grampus.sdk.answers.pools import PoolInfo
from grampus.sdk.http.documents import API, Documents
from grampus.sdk.http.naming import segment

POOLS = "/pools"


class Pools:
    """Manages pools, which limit concurrency across the cluster.

        client.pools.set("warehouse", 3)

    In this example, at most 3 attempts of tasks with `pool="warehouse"` run at once.
    """

    def __init__(self, transport: Transport) -> None:
        self._transport = transport
        self._api = Documents(transport)

    def set(self, name: str, places: int, *, rate: str | None = None) -> PoolInfo:
        """Creates a pool, or changes its number of places.

        Shrinking a pool doesn't stop running tasks. With 0 places, no new tasks start. A `rate`
        such as "60/1m" spaces their starts evenly. It stays until you set it to "none".
        """
        body = {"places": places} if rate is None else {"places": places, "rate": rate}
        response = self._transport.request("PUT", f"{API}{POOLS}/{segment(name)}", body=body)
        return msgspec.json.decode(response.content, type=PoolInfo)

    def list(self) -> builtins.list[PoolInfo]:
        """Returns all pools by name."""
        return self._api.items(POOLS, PoolInfo)

    def show(self, name: str) -> PoolInfo:
        """Returns a pool. Raises NotFound."""
        return self._api.get(f"{POOLS}/{segment(name)}", PoolInfo)

    def delete(self, name: str) -> None:
        """Deletes a pool. Raises NotFound, and Refused while tasks use it."""
        self._transport.request("DELETE", f"{API}{POOLS}/{segment(name)}", idempotent=False)
