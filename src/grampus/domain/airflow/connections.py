"""Gives a connection of Grampus the form that Airflow's hooks expect."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any
from urllib.parse import parse_qsl

from grampus.domain.airflow.requests import Item
from grampus.domain.secrets.connection import ConnectionKind, all_fields, mask_field
from grampus.errors import Refused

_CONN_TYPES = {"postgresql": "postgres", "mariadb": "mysql"}


def as_airflow_connection(name: str, kind: ConnectionKind, given: Mapping[str, str]) -> Item:
    """`given` has the `url` of an SQL or HTTP connection, and maybe its `header`. Raises
    Refused."""
    parts = all_fields(kind, given, usual_port=False)
    fields = _sql_fields(parts) if kind is ConnectionKind.SQL else _http_fields(name, parts)
    fields |= {"login": parts.get("user"), "password": parts.get("password")}
    fields["extra"] = json.dumps(fields["extra"]) if fields["extra"] else None
    secrets = [text for field, value in given.items() for text in mask_field(field, value)]
    return Item(json.dumps(fields), tuple(secrets))


def _sql_fields(parts: Mapping[str, str]) -> dict[str, Any]:
    dialect = parts["url"].partition("://")[0].partition("+")[0].lower()
    extra = dict(parse_qsl(parts["url"].partition("?")[2], keep_blank_values=True))
    host, schema, port = parts.get("host"), parts.get("database"), parts.get("port", "")
    if dialect == "sqlite":
        host, schema = schema, None
    elif dialect == "snowflake":
        # The hook reads the account and the database only from `extra`.
        database, _, schema = (schema or "").partition("/")
        account = (host or "").removesuffix(".snowflakecomputing.com")
        extra = {"account": account} | ({"database": database} if database else {}) | extra
        host, schema = None, extra.pop("schema", schema) or None
    elif dialect == "postgresql":
        # `parts` already has these. Only `extra` can hold the ports of several hosts.
        extra = {key: value for key, value in extra.items() if key not in ("host", "port")}
        extra |= {"port": port} if "," in port else {}
    return {
        "conn_type": _CONN_TYPES.get(dialect, dialect),
        "host": host,
        "schema": schema,
        "port": int(port) if port.isdecimal() else None,
        "extra": extra,
    }


def _http_fields(name: str, parts: Mapping[str, str]) -> dict[str, Any]:
    scheme, _, rest = parts["url"].partition("://")
    if "?" in rest:
        raise Refused(
            f"Airflow's hooks can't use the query in the URL of the connection {name}: store one"
            f" for DAGs with `grampus variable put {name} --connection`"
        )
    login_and_host, _, path = rest.partition("/")
    header, _, value = parts.get("header", "").partition(":")
    host, port = parts["host"], parts.get("port")
    if path.strip("/") or ":" in host:
        # The hook appends the port to the host, so it has to be part of such a host.
        host, port = f"{scheme}://{login_and_host.rpartition('@')[2]}/{path}".rstrip("/"), None
    return {
        "conn_type": "http",
        "host": host,
        "schema": scheme.lower(),
        "port": port and int(port),
        "extra": {header: value.strip()} if header else {},
    }
