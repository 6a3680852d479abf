"""Reads the audit log. See `Client().audit`."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import datetime

from grampus.http_client.transport import Transport
from grampus.sdk.access.answers import AuditRow
from grampus.sdk.access.tokens import without_secret
from grampus.sdk.http.documents import Documents


class Audit:
    """Reads the audit log of who changed what. Only admins can use it."""

    def __init__(self, transport: Transport) -> None:
        self._api = Documents(transport)

    def list(
        self,
        *,
        user: str | None = None,
        token: str | None = None,
        operation: str | None = None,
        target: str | None = None,
        since: datetime | None = None,
        until: datetime | None = None,
        limit: int | None = None,
    ) -> Iterator[AuditRow]:
        """Yields the rows that match all given filters, newest first.

        `token`: an ID or name. `operation`: an operation ID, such as "cancelRun".
        `target`: such as a workflow or the ID of a run; with `*` at the end, a prefix.
        `since`, `until`: a time without a time zone is local."""
        query = {
            "user": user, "token": token and without_secret(token), "operation": operation,
            "target": target, "since": since and since.astimezone().isoformat(),
            "until": until and until.astimezone().isoformat(),
        }  # fmt: skip
        return self._api.pages("/audit", AuditRow, query, limit=limit, size=1000)
