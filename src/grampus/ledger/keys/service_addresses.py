"""Keeps an `address` in the key of each replica of a service.

Replicas listen on loopback, so the address is the service's URL at the gateway of a live server.
When the key of that server disappears, the address changes to another one, and watches see that.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress

import msgspec

from grampus.domain.cluster.key_names import SERVERS
from grampus.domain.service import SERVICE_KEYS, service_path
from grampus.ledger.keys.keyspace import Keyspace
from grampus.ledger.keys.limits import end_of_prefix
from grampus.storage.sqlite import Database

MAX_SERVERS, MAX_URL_LENGTH = 64, 512
_REPLICAS = (
    "SELECT k.key, k.value FROM kv k JOIN endpoint e ON e.key = k.key"
    " WHERE k.key >= ? AND k.key < ? ORDER BY k.key"
)


class _Server(msgspec.Struct):
    gateway: str


def address_field(db: Database, service: str, token: int) -> dict[str, str]:
    """Returns the field for a new replica, or none while no gateway is known."""
    urls = _service_urls(_known_gateways(db), service)
    return {"address": urls[token % len(urls)]} if urls else {}


def follow_servers(space: Keyspace, at: int) -> None:
    """Gives each replica that lacks the address of a live gateway a new one."""
    db = space.db
    gateways = _listed_gateways(db)
    if not gateways or gateways == _known_gateways(db):
        return
    db.execute("DELETE FROM gateway")
    for url in gateways:
        db.execute("INSERT INTO gateway (url) VALUES (?)", (url,))
    for key, value in db.query(_REPLICAS, (SERVICE_KEYS, end_of_prefix(SERVICE_KEYS))):
        service = key.removeprefix(SERVICE_KEYS).rpartition(b"/")[0].decode()
        fields = msgspec.json.decode(value)
        if fields.get("address") not in _service_urls(gateways, service):
            fields |= address_field(db, service, fields["token"])
            space.begin()
            space.put(key, msgspec.json.encode(fields), 0)
            space.commit(at)


def _service_urls(gateways: Sequence[str], service: str) -> list[str]:
    return [f"{gateway}{service_path(service)}/" for gateway in gateways]


def _known_gateways(db: Database) -> list[str]:
    return [url for (url,) in db.query("SELECT url FROM gateway ORDER BY url")]


def _listed_gateways(db: Database) -> list[str]:
    rows = db.query(
        "SELECT value FROM kv WHERE key >= ? AND key < ? ORDER BY key LIMIT ?",
        (SERVERS, end_of_prefix(SERVERS), MAX_SERVERS),
    )
    urls = set()
    for (value,) in rows:
        # An admin can write anything here. How deeply a decoder can nest depends on its process.
        if value.count(b"[") + value.count(b"{") <= 20:
            with suppress(msgspec.MsgspecError):
                urls.add(msgspec.json.decode(value, type=_Server).gateway)
    return sorted(url for url in urls if 0 < len(url) <= MAX_URL_LENGTH)
