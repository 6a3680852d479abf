"""The steps of a rolling upgrade, as the manual describes them."""

from __future__ import annotations

from grampus.ledger.versions import RELEASED, newest
from tests.soak.cluster.faults import WORKERS, Faults
from tests.soak.cluster.lifetime.hosts import Hosts
from tests.soak.cluster.lifetime.planting import Planter
from tests.support.waiting import PATIENCE, until


def upgrade_servers(hosts: Hosts, faults: Faults, planter: Planter) -> None:
    def apply_version() -> int:
        return faults.work.ask(lambda client: client.cluster().apply_version)

    def upgrade(name: str) -> None:
        assert apply_version() == RELEASED
        _stop(hosts, name)
        hosts.install_today(name)
        faults.restart_servers(name)

    leader = hosts.leader()
    for name in hosts.others(leader):
        with planter.planting("upgrade a follower"):
            upgrade(name)
    with planter.planting("upgrade the leader", (1,)):
        upgrade(leader)
        until(lambda: apply_version() == newest(), every=1)


def upgrade_workers(hosts: Hosts, faults: Faults) -> None:
    """z is killed instead of stopped, so its long tasks stay with the release's warden."""
    for name in WORKERS:
        if name == "z":
            hosts.kill(name)
        else:
            _stop(hosts, name)
        hosts.install_today(name)
        faults.start_workers(name)
        faults.heal()


def isolate(hosts: Hosts, *services: str) -> None:
    assert "isolation is on" in hosts.command("admin", "cluster", "isolation", "on", "--yes")
    with hosts.client(PATIENCE) as client:
        for name in services:
            client.service(name).restart()
            client.service(name).wait(PATIENCE)


def check_isolation(hosts: Hosts) -> None:
    with hosts.client(PATIENCE) as client:
        found = client.isolation()
        assert (found.mode, found.earlier) == ("on", []), found
        levels = {each.name: (each.isolation, each.isolation_gap) for each in client.workers()}
        assert levels["x"] == levels["y"] == ("full", ""), levels


def _stop(hosts: Hosts, name: str) -> None:
    node = (hosts.servers | hosts.workers)[name]
    node.process.terminate()
    code, said = node.ended()
    assert code == 0, said[-1000:]
