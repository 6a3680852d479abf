"""deploy/compose.yaml on a real Docker engine, with the Containerfile's image."""

from __future__ import annotations

import shutil
from contextlib import closing

import pytest

from grampus.ledger.versions import newest
from tests.platforms import debian, images, manual, programs
from tests.platforms.guest import UserModeLinux
from tests.platforms.operating import LOST_AND_REPEATED, SHORT_LEASE, UNDISTURBED, WORK, Operator

COMPOSE = "docker compose --project-directory /srv/deploy"
SERVERS = ("server-0", "server-1", "server-2")
#: Adds the folder through which the tests talk to their tasks. Health checks every ten seconds
#: would take most of the guest's core.
_OVERRIDE = f"""
services:
  server-0: &server {{volumes: ["{WORK}:{WORK}"], healthcheck: {{interval: 90s, timeout: 90s}}}}
  server-1: *server
  server-2: *server
  worker: {{volumes: ["{WORK}:{WORK}"], environment: {{GRAMPUS_SLOTS: 4}}}}
"""


@pytest.fixture
def guest(tmp_path):
    guest = UserModeLinux(tmp_path, debian.x86_system(), programs.installation("checkout"))
    with closing(guest):
        images.write_archive(guest.share / "images.tar")
        shutil.copy(manual.CHECKOUT / "deploy/compose.yaml", guest.share)
        guest.boot()
        guest.write("/srv/deploy/compose.override.yaml", _OVERRIDE)
        guest.sh(f"""
            install -d -m 777 {WORK}
            cp /share/compose.yaml /srv/deploy
            update-alternatives --set iptables /usr/sbin/iptables-legacy  # UML lacks nftables.
            systemctl enable --now docker
            docker load -i /share/images.tar
        """)
        (guest.share / "images.tar").unlink()
        yield guest


def wait_for_all_servers(cluster: Operator) -> dict:
    return cluster.get("/cluster", until=lambda status: status["can_lose"] == 1)


def crash(guest, service: str) -> None:
    """After `docker kill`, the engine wouldn't restart the container."""
    inspect = f"docker inspect -f '{{{{.State.Pid}}}}' grampus-{service}-1"
    before = guest.sh(inspect)
    guest.sh(f"kill -KILL {before}")
    guest.until(lambda: guest.sh(inspect) not in ("0", before))


def test_compose_through_an_upgrade_crashes_a_shutdown_and_a_power_cut(guest):
    guest.sh(f"docker tag grampus:release grampus; cd /srv\n{manual.START_COMPOSE}")
    data = "/var/lib/docker/volumes/grampus_server-0/_data/node"
    cluster = Operator(guest, f"{COMPOSE} exec server-0 grampus", "https://localhost:8470", data)
    wait_for_all_servers(cluster)
    cluster.publish()

    task = cluster.hold()
    guest.sh(f"docker tag grampus:checkout grampus; {COMPOSE} up -d --no-deps {' '.join(SERVERS)}")
    cluster.get("/cluster", until=lambda status: status["apply_version"] == newest())
    assert task.finish() == UNDISTURBED
    guest.sh(f"{COMPOSE} up -d")
    cluster.check_new_work()

    task = cluster.hold()
    crash(guest, wait_for_all_servers(cluster)["leader"])
    assert task.finish() == UNDISTURBED
    task = cluster.hold(SHORT_LEASE)
    crash(guest, "worker")
    assert task.finish() == LOST_AND_REPEATED
    cluster.check_new_work()

    for end in (guest.shut_down, guest.cut_power):
        task = cluster.hold(SHORT_LEASE)
        end()
        guest.boot()
        assert task.finish()[-2:] == ["started", "finished"]
        wait_for_all_servers(cluster)
        cluster.check_new_work()
