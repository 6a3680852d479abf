"""Describes the members of the cluster: Raft's configuration, and the addresses of each server.

A change of members is one log entry. Raft's part of the entry contains the ids, its context the
name, addresses and key of each new server. Both are applied together, so every server has the same
members at the same index. An id is a random number that is made with the data folder. A removed id
is never admitted again; a removed name may be used again with a new id.
"""

from __future__ import annotations

import msgspec
from msgspec import Struct

from grampus.domain.cluster.member import Member
from grampus.domain.health.files import TO_JOIN_AGAIN
from grampus.errors import Refused

#: Raft's ConfState: voters, learners, outgoing voters, next learners, auto leave.
Conf = tuple[list[int], list[int], list[int], list[int], bool]
EMPTY: Conf = ([], [], [], [], False)
#: Number of removed ids that are kept, so that a removed server which connects again gets the
#: reason.
MAX_REMOVED = 1000
#: Voters and learners together.
MAX_MEMBERS = 16
#: Reasons for which a server is refused permanently. Servers of all versions recognize them by
#: their text, so it must not change. Users get `explain_refusal`.
REMOVED = "this server was removed from the cluster: empty its folder, and let it join anew"
REPLACED = "this server was given up, and another takes its place: empty its folder"
LEFT_BEHIND = (
    "the cluster was recovered without this server, and has a history of its own since: empty this"
    " server's folder, and let it join anew"
)
FINAL_REFUSALS = (REMOVED, REPLACED, LEFT_BEHIND)


#: Reason for a server whose folder was replaced by an earlier copy: see `rollback_detector`. Its
#: text must not change either.
ROLLED_BACK = (
    "this server's folder is older than what the cluster has seen of it: it was put back to an"
    " earlier time, and may have forgotten what it has promised"
)


def cause_of_refusal(reason: str) -> str:
    """Leaves out the advice of a final refusal: the folder may hold the last copy of a file."""
    return reason.rpartition(": ")[0] if reason in FINAL_REFUSALS else reason


def explain_refusal(reason: str) -> str:
    return f"{cause_of_refusal(reason)}. {TO_JOIN_AGAIN}" if reason in FINAL_REFUSALS else reason


class NotMember(Refused):
    """The server of this process is not a member, and never will be. The process has to end."""


class MemberChange(Struct, frozen=True, array_like=True):
    """Context of a log entry that changes the members."""

    #: Servers that are new, or listen at another address.
    added: tuple[Member, ...] = ()
    #: Members whose folder is lost. The next server with the same name replaces them.
    lost: tuple[int, ...] = ()


class Members(Struct, frozen=True, array_like=True):
    """The members as of one index of the log."""

    conf: Conf = EMPTY
    servers: tuple[Member, ...] = ()
    #: Ids of members that wait for a replacement.
    lost: tuple[int, ...] = ()
    #: Ids of removed members, the newest last.
    removed: tuple[int, ...] = ()
    #: Keys of the certificates of removed members, if they had one.
    removed_keys: tuple[str, ...] = ()

    @property
    def voters(self) -> tuple[int, ...]:
        """Ids of all voters; in a joint configuration those of both sides."""
        return tuple(dict.fromkeys([*self.conf[0], *self.conf[2]]))

    @property
    def learners(self) -> tuple[int, ...]:
        return tuple(dict.fromkeys([*self.conf[1], *self.conf[3]]))

    @property
    def joint(self) -> bool:
        return bool(self.conf[2])

    def removal_reason(self, id: int) -> str:
        """Returns why the server with that id was removed or is being replaced; "" for all
        others."""
        if id in self.removed:
            return REMOVED
        return REPLACED if id in self.lost else ""

    def find(self, id: int) -> Member | None:
        return next((member for member in self.servers if member.id == id), None)

    def named(self, name: str) -> tuple[Member, ...]:
        """Returns the members with that name: two while one replaces the other."""
        return tuple(member for member in self.servers if member.name == name)

    def apply_change(self, conf: Conf, change: MemberChange) -> Members:
        """Returns the members after a change, where `conf` is Raft's new configuration.

        Raft lists ids in an order that differs between servers, so they are sorted here."""
        voters, learners, outgoing, next_learners, auto_leave = conf
        conf = (
            sorted(voters), sorted(learners), sorted(outgoing), sorted(next_learners), auto_leave
        )  # fmt: skip
        present = {id for ids in conf[:4] for id in ids}  # only for lookups: sets have no order
        servers = {member.id: member for member in (*self.servers, *change.added)}
        gone = tuple(id for id in servers if id not in present and id not in self.removed)
        keys = tuple(servers[id].key for id in gone if servers[id].key)
        return Members(
            conf=conf,
            servers=tuple(servers[id] for id in sorted(servers) if id in present),
            lost=tuple(id for id in dict.fromkeys((*self.lost, *change.lost)) if id in present),
            removed=(*self.removed, *gone)[-MAX_REMOVED:],
            removed_keys=(*self.removed_keys, *keys)[-MAX_REMOVED:],
        )

    def encode(self) -> bytes:
        return _ENCODER.encode(self)

    @classmethod
    def decode(cls, data: bytes) -> Members:
        return _MEMBERS.decode(data) if data else cls()


_ENCODER = msgspec.msgpack.Encoder()
_MEMBERS = msgspec.msgpack.Decoder(Members)
_CHANGE = msgspec.msgpack.Decoder(MemberChange)


def encode_change(change: MemberChange) -> bytes:
    return _ENCODER.encode(change)


def decode_change(context: bytes) -> MemberChange:
    return _CHANGE.decode(context) if context else MemberChange()
