"""Manages the variables and connections of Airflow DAGs. See `Client().variables`."""

from __future__ import annotations

import builtins
from collections.abc import Sequence
from urllib.parse import quote

import msgspec

from grampus.http_client.transport import Transport
from grampus.sdk.answers.secrets import VariableInfo
from grampus.sdk.http.documents import API, Documents
from grampus.sdk.secrets import allow_item


class Variables:
    """Manages the variables and connections of Airflow DAGs.

        client.variables.put("region", "eu", workflows="etl_*")

    `workflows` is the pattern of the DAGs that can read one. `kind` is "variable" or "connection".
    """

    def __init__(self, transport: Transport) -> None:
        self._transport = transport

    def put(
        self,
        name: str,
        value: str,
        *,
        workflows: str | None = None,
        kind: str = "variable",
        secret: bool = False,
    ) -> bool:
        """Stores a value, and returns True if it is new. A connection is Airflow's URI or JSON.

        `workflows`: once there are users, a new connection or secret variable needs it.
        `secret`: hide the variable, even if its name doesn't suggest a secret.
        """
        query, body = {"workflows": workflows, "kind": kind}, {"value": value, "secret": secret}
        response = self._transport.request("PUT", _path(name), query=query, body=body)
        return bool(msgspec.json.decode(response.content)["created"])

    def allow(self, name: str, workflows: str | Sequence[str], *, kind: str = "variable") -> None:
        """Stores its value for `*`, or its only value, for these patterns instead. Admins only."""
        kind = "airflow-connection" if kind == "connection" else kind
        allow_item(self._transport, kind, name, workflows)

    def get(self, name: str, *, workflows: str = "*") -> str:
        """Returns a variable's value. Raises NotFound, or Refused if it contains a secret."""
        response = self._transport.request("GET", _path(name), query={"workflows": workflows})
        return str(msgspec.json.decode(response.content)["value"])

    def list(self) -> builtins.list[VariableInfo]:
        """Returns all variables and connections, without their values."""
        return Documents(self._transport).items("/variables", VariableInfo)

    def delete(
        self,
        name: str,
        *,
        workflows: str = "*",
        kind: str = "variable",
        if_revision: int | None = None,
        if_locked: bool = False,
    ) -> None:
        """Deletes a variable or connection. It takes the same conditions as `Secrets.delete`."""
        query = {"workflows": workflows, "kind": kind, "if_locked": str(if_locked).lower()}
        if if_revision is not None:
            query["if_revision"] = str(if_revision)
        self._transport.request("DELETE", _path(name), query=query)


def _path(name: str) -> str:
    return f"{API}/variables/{quote(name, safe='')}"
