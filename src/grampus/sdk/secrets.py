"""Manages the secrets and connections of a cluster. See `Client().secrets` and
`Client().connections`."""

from __future__ import annotations

import builtins
from collections.abc import Mapping, Sequence
from typing import Any

import msgspec

from grampus.domain.secrets.backup_key import read_backup_key
from grampus.domain.secrets.connection import (
    kind_of_url,
)
from grampus.domain.secrets.secret import check_value
from grampus.errors import Refused
from grampus.http_client.transport import Transport
from grampus.sdk.answers.secrets import ConnectionInfo, SecretInfo
from grampus.sdk.http.documents import API, Documents
from grampus.sdk.http.naming import segment

SECRETS, CONNECTIONS = "/secrets", "/connections"


class _Saved(msgspec.Struct):
    created: bool


class _Unlocked(msgspec.Struct):
    opened: int


def _check_text(what: str, value: object) -> None:
    """Raises TypeError if `value` is not a text. The message does not contain it. Bytes would be
    sent as base64."""
    if not isinstance(value, str):
        raise TypeError(f"{what} is a str, not {type(value).__name__}")


def allow_item(transport: Transport, kind: str, name: str, workflows: str | Sequence[str]) -> None:
    patterns = [workflows] if isinstance(workflows, str) else list(workflows)
    body = {"kind": kind, "name": name, "workflows": patterns}
    transport.request("POST", f"{API}/secrets:allow", body=body, idempotent=False)


class _Items:
    """Requests that secrets and connections have in common."""

    def __init__(self, transport: Transport, path: str) -> None:
        self._transport = transport
        self._api = Documents(transport)
        self._path = path

    def _put(self, name: str, workflows: str | None, body: Mapping[str, Any]) -> bool:
        response = self._transport.request(
            "PUT", f"{API}{self._path}/{segment(name)}", query={"workflows": workflows}, body=body,
            idempotent=body["if_revision"] is None,
        )  # fmt: skip
        return msgspec.json.decode(response.content, type=_Saved).created

    def allow(self, name: str, workflows: str | Sequence[str]) -> None:
        """Stores its value for `*`, or its only value, for these patterns instead. Admins only."""
        allow_item(self._transport, self._path[1:].removesuffix("s"), name, workflows)

    def delete(
        self,
        name: str,
        *,
        workflows: str = "*",
        if_revision: int | None = None,
        if_locked: bool = False,
    ) -> None:
        """Deletes the one for this pattern. Raises NotFound.

        `if_revision`: only if its last change has this revision.
        `if_locked`: only if the server cannot read it, because its key is lost."""
        self._transport.request(
            "DELETE", f"{API}{self._path}/{segment(name)}",
            query={
                "workflows": workflows, "if_revision": if_revision, "if_locked": if_locked or None
            },
            idempotent=False,
        )  # fmt: skip


class Secrets(_Items):
    """Manages secrets. Only tasks that declare a secret can read its value.

        client.secrets.put("crm_token", token, workflows="*")
        client.secrets.put("crm_token", test_token, workflows="dev_*")

    `workflows` is a pattern: a name, `dev_*`, or `*`. If several secrets have the same name, a
    workflow gets the one with the longest matching pattern.
    """

    def __init__(self, transport: Transport) -> None:
        super().__init__(transport, SECRETS)

    def put(
        self, name: str, value: str, *, workflows: str | None = None, if_revision: int | None = None
    ) -> bool:
        """Stores a secret of up to 32 KiB. Returns False if it replaced an earlier one.

        `workflows`: once there are users, a new secret needs it. Without it, you replace the value
            for `*`, which reaches the same names as before.
        `if_revision`: only if its last change has this revision; 0: only if it does not exist."""
        _check_text("a secret", value)
        check_value(value)
        return self._put(name, workflows, {"value": value, "if_revision": if_revision})

    def list(self) -> builtins.list[SecretInfo]:
        """Returns all secrets by name, without their values."""
        return self._api.items(SECRETS, SecretInfo)

    def show(self, name: str) -> builtins.list[SecretInfo]:
        """Returns the secrets with this name, one for each pattern. Raises NotFound."""
        return self._api.items(f"{SECRETS}/{segment(name)}", SecretInfo)

    def unlock(self, backup_key: str) -> None:
        """Opens the secrets and connections of a restored cluster.

        `backup_key`: the content of the file FILE.key beside its snapshot. Raises Refused if it is
            the key of other secrets."""
        body = {"keys": read_backup_key(backup_key)}
        if not self._api.post("/cluster/backup-key/unlock", _Unlocked, body).opened:
            raise Refused("this key opens none of the secrets of this cluster: nothing was changed")


class Connections(_Items):
    """Manages connections: databases and APIs for tasks, and channels for alerts.

        client.connections.put("warehouse", "postgresql://etl:PASSWORD@db.example.org/dw")
        client.connections.put("team", slack_url, kind="slack")

    As with secrets, you can limit a connection to a pattern of workflows.
    """

    def __init__(self, transport: Transport) -> None:
        super().__init__(transport, CONNECTIONS)

    def put(
        self,
        name: str,
        url: str = "",
        *,
        kind: str = "",
        header: str = "",
        sender: str = "",
        to: str = "",
        routing_key: str = "",
        workflows: str | None = None,
        if_revision: int | None = None,
    ) -> bool:
        """Stores a connection. Returns False if it replaced an earlier one.

        `kind`: `sql`, `http`, `mail`, `slack`, `teams`, `discord`, `pagerduty`, `webhook` or
            `heartbeat`. By default the URL decides: `http` for `https://`, `mail` for `smtp://`,
            else `sql`.
        `header`: for `http` and `webhook`, such as `Authorization: Bearer TOKEN`.
        `sender`, `to`: mail addresses, for `mail`.
        `routing_key`: for `pagerduty`, which needs a `url` only in the EU service region.
        `workflows`, `if_revision`: as for `Secrets.put`.
        """
        _check_text("a URL", url)
        given = {"url": url, "header": header, "from": sender, "to": to, "routing_key": routing_key}
        fields = {name: value for name, value in given.items() if value}
        kind = kind or ("pagerduty" if routing_key else kind_of_url(url).value)
        body = {"kind": kind, "fields": fields, "if_revision": if_revision}
        return self._put(name, workflows, body)

    def put_provider(
        self,
        issuer: str,
        client: str,
        secret: str = "",
        *,
        scopes: str = "",
        groups_claim: str = "",
        name_claim: str = "",
        ca: str = "",
    ) -> bool:
        """Stores the OpenID Connect provider at which people log in, as the connection `sso`.
        Returns False if it replaced an earlier one.

        `client`, `secret`: the client ID and its secret. A public client has no secret.
        `scopes`: separated by spaces. Default: `profile email`, and `groups` if the provider
            lists that scope.
        `groups_claim`, `name_claim`: default `groups` and `preferred_username`.
        `ca`: the text of a PEM file with the provider's private certificate authority.
        """
        given = {
            "url": issuer, "client": client, "secret": secret, "scopes": scopes,
            "groups_claim": groups_claim, "name_claim": name_claim, "ca": ca,
        }  # fmt: skip
        body = {"kind": "oidc", "fields": {name: text for name, text in given.items() if text}}
        return self._put("sso", "*", body | {"if_revision": None})

    def list(self) -> builtins.list[ConnectionInfo]:
        """Returns all connections sorted by name, without their credentials."""
        return self._api.items(CONNECTIONS, ConnectionInfo)

    def show(self, name: str) -> builtins.list[ConnectionInfo]:
        """Returns the connections with this name, one for each pattern. Raises NotFound."""
        return self._api.items(f"{CONNECTIONS}/{segment(name)}", ConnectionInfo)
