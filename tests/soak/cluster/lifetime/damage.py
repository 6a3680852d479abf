"""Damages a file of a busy server, which has to notice it, repair it, and never answer wrongly."""

from __future__ import annotations

import time
from typing import NamedTuple

from grampus.storage.damage_notes import read_damage
from grampus.storage.data_folder import read_node_id
from tests.acceptance.storage.test_damage import NEED_NEW_ID, Stored
from tests.soak.cluster.faults import SERVERS
from tests.soak.cluster.lifetime.hosts import Hosts
from tests.support.waiting import until


class Damage(NamedTuple):
    #: A key of `test_damage.FILES`.
    kind: str
    harm: str
    server: str
    leader: str
    is_stopped: bool = False

    @property
    def name(self) -> str:
        role = "leader" if self.server == self.leader else "follower"
        return f"{self.harm} the {self.kind} of a {'stopped ' * self.is_stopped}{role}"

    @property
    def elections(self) -> tuple[int, ...]:
        return (1,) if self.kind == "ledger" and self.server == self.leader else (0,)


def inflict(hosts: Hosts, damage: Damage) -> None:
    name, folder = damage.server, hosts.folder_of(damage.server)
    stored, node_id = Stored(hosts, damage.kind), read_node_id(folder)
    until(lambda: stored.files(folder), every=1)
    if damage.is_stopped:
        hosts.servers[name].stop()
    began_ms = 1000 * int(time.time())
    stored.harm(folder, damage.harm)
    if damage.is_stopped:
        hosts.launch(name)
    if damage.kind == "blob":
        with hosts.client(60) as client:
            client.begin_scrub()

    def is_repaired() -> bool:
        stored.is_readable(hosts.client(1, servers=name))
        notes = [note for note in read_damage(folder) if note.at >= began_ms]
        return bool(notes) and all(note.is_repaired for note in notes)

    until(is_repaired, every=1)
    until(lambda: all(stored.is_readable(hosts.client(servers=x)) for x in SERVERS), every=1)
    assert (read_node_id(folder) != node_id) == (damage.kind in NEED_NEW_ID)
