"""Manages the quotas of teams. See `Client().quotas`."""

from __future__ import annotations

import builtins

import msgspec

from grampus.http_client.transport import Transport
from grampus.sdk.answers.quotas import QuotaInfo
from grampus.sdk.http.documents import API, Documents
from grampus.sdk.http.naming import segment

QUOTAS = "/quotas"


class Quotas:
    """Manages quotas, which limit the slots, GPUs and priority of a team.

        client.quotas.set("ml_*", gpus=4)

    In this example, all workflows, jobs and services named `ml_*` share 4 GPUs.
    """

    def __init__(self, transport: Transport) -> None:
        self._transport = transport
        self._api = Documents(transport)

    def set(
        self,
        pattern: str,
        *,
        slots: int | None = None,
        gpus: int | None = None,
        priority: int | None = None,
    ) -> QuotaInfo:
        """Creates a quota, or changes the limits that you pass. Running tasks continue."""
        body = {"slots": slots, "gpus": gpus, "priority": priority}
        response = self._transport.request("PUT", f"{API}{QUOTAS}/{segment(pattern)}", body=body)
        return msgspec.json.decode(response.content, type=QuotaInfo)

    def list(self) -> builtins.list[QuotaInfo]:
        """Returns the quotas of the teams that you can see."""
        return self._api.items(QUOTAS, QuotaInfo)

    def delete(self, pattern: str) -> None:
        """Lifts all limits of a team. Raises NotFound."""
        self._transport.request("DELETE", f"{API}{QUOTAS}/{segment(pattern)}", idempotent=False)
