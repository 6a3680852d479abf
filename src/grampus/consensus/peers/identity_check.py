"""Checks whether the id, the name and the key of a server belong together.

An id and the key of a certificate are made with a data folder, and never belong to another one. A
name may pass to a replacement, which has its own id and key. So a removed server is refused even if
it changes one of the three, and no server can act as another one. An unknown server is accepted: it
may be new, or a member that joined while this server was disconnected. Each request checks whether
such a server may send it. All functions are pure."""

from __future__ import annotations

from grampus.consensus.members import REMOVED, REPLACED, Members
from grampus.domain.cluster.member import Member
from grampus.protocol import Hello


def refusal(members: Members, hello: Hello, key: str) -> str:
    """Returns why a server is refused; "" for a member, and for an unknown server.

    `key` is the key of its certificate, "" without TLS."""
    if reason := members.removal_reason(hello.id):
        return reason
    return (
        key_refusal(members, key)
        or _key_owner_refusal(members, hello, key)
        or _identity_refusal(members, hello, key)
    )


def key_refusal(members: Members, key: str) -> str:
    """Returns why no server may connect or join with that key; "" if one may."""
    if key and key in members.removed_keys:
        return REMOVED
    owner = _owner(members, key)
    return REPLACED if owner is not None and owner.id in members.lost else ""


def _owner(members: Members, key: str) -> Member | None:
    return next((each for each in members.servers if key and each.key == key), None)


def _key_owner_refusal(members: Members, hello: Hello, key: str) -> str:
    """Returns a reason if the key belongs to a member with another id."""
    owner = _owner(members, key)
    if owner is None or owner.id == hello.id:
        return ""
    return (
        f"the certificate belongs to server {owner.name}, which has another id: each folder has a"
        " key of its own, so let it join again with a new folder"
    )


def _identity_refusal(members: Members, hello: Hello, key: str) -> str:
    """Returns a reason if name or key differ from those of the member with this id, or from those
    in `hello.listens`."""
    known, described = members.find(hello.id), hello.listens
    if known is not None and known.name != hello.node:
        return f"the id belongs to server {known.name}, not to {hello.node}: a folder has one name"
    if known is not None and key and known.key not in ("", key):
        return (
            f"server {known.name} has another key: restore tls/node-key.pem in its folder,"
            f" or replace it: grampus cluster replace {known.name}"
        )
    if (
        described is not None
        and described.id == hello.id
        and (described.name != hello.node or described.key not in ("", key))
    ):
        return "its name or key differ from those in its own description"
    return ""
