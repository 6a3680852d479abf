"""The units for a server, a worker and a spot machine, side by side in one guest."""

from __future__ import annotations

import pytest

from grampus.ledger.versions import newest
from tests.platforms import manual, systemd
from tests.platforms.operating import (
    LOST_AND_REPEATED,
    SHORT_LEASE,
    STOPPED_AND_REPEATED,
    UNDISTURBED,
    Operator,
)


def start_server(guest) -> Operator:
    systemd.set_up(guest, manual.SET_UP_CLUSTER[0])
    cluster = Operator(guest, systemd.GRAMPUS, "https://10.0.0.1:8470", "/var/lib/grampus")
    cluster.wait_for_workers(0)
    cluster.publish()
    # The guest has one core, and some tests hold two tasks.
    guest.write(
        "/etc/systemd/system/grampus-.service.d/slots.conf",
        "[Service]\nEnvironment=GRAMPUS_SLOTS=4",
    )
    return cluster


def start_worker(cluster: Operator) -> None:
    cluster.grampus("cluster token --role worker > w1.join")
    systemd.set_up(cluster.guest, f"{manual.SET_UP_CLUSTER[-1]} --token-file w1.join")
    cluster.wait_for_workers()


@pytest.fixture
def guest(request, tmp_path):
    with systemd.machine(tmp_path, getattr(request, "param", "checkout")) as guest:
        yield guest


def test_a_server_and_a_worker_through_crashes_a_shutdown_and_a_power_cut(guest):
    cluster = start_server(guest)
    start_worker(cluster)
    assert "denied" in guest.attempt("sudo -u grampus-worker cat /var/lib/grampus/token").stderr
    for unit in ("grampus-worker", "grampus-server"):
        task = cluster.hold()
        systemd.crash(guest, unit)
        earlier = cluster.check_new_work()
        assert task.finish() == UNDISTURBED

    task = cluster.hold()
    guest.shut_down()
    guest.boot()
    assert task.finish() == STOPPED_AND_REPEATED
    latest = cluster.check_new_work()
    assert cluster.succeeded(earlier)["warnings"] == []

    task = cluster.hold()
    guest.cut_power()
    guest.boot()
    assert task.finish() == LOST_AND_REPEATED
    cluster.wait_for_power_warning(latest)
    cluster.check_new_work()


@pytest.mark.parametrize("guest", ["release"], indirect=True)
def test_an_upgrade_of_the_server_and_then_of_the_worker(guest):
    cluster = start_server(guest)
    start_worker(cluster)
    survivor, stopped = cluster.hold(), cluster.hold()
    systemd.install_checkout(guest)
    guest.sh("systemctl restart grampus-server")
    guest.until(lambda: cluster.get("/cluster")["apply_version"] == newest())
    assert survivor.finish() == UNDISTURBED
    cluster.check_new_work()

    guest.sh("systemctl restart grampus-worker")
    stopped.wait_for("started", "terminated", "started")
    assert stopped.finish() == STOPPED_AND_REPEATED
    cluster.check_new_work()


def test_a_spot_worker_through_a_notice_a_crash_and_a_power_cut(guest):
    cluster = start_server(guest)
    # Next to a server, a worker needs its own account.
    guest.sh("useradd --system --user-group worker")
    guest.sh("install -d -o worker /etc/grampus /mnt/shared/checkpoints")
    cluster.grampus("cluster token --role worker --reusable > /etc/grampus/join-token")
    systemd.enable(guest, "grampus-spot", manual.SPOT_UNIT.replace("User=grampus", "User=worker"))

    task = cluster.hold()
    guest.sh("systemctl stop --no-block grampus-spot")
    guest.until(lambda: any(each["draining"] for each in cluster.workers()))
    assert task.finish() == UNDISTURBED
    guest.until(lambda: guest.attempt("systemctl is-active grampus-spot").stdout == "inactive\n")
    assert guest.sh("find /tmp /var/tmp -user worker -type d") == ""
    guest.sh("systemctl start grampus-spot")
    cluster.check_new_work()

    task = cluster.hold(SHORT_LEASE)
    systemd.crash(guest, "grampus-spot")
    task.wait_for("started", "started")
    assert task.finish() == LOST_AND_REPEATED
    cluster.check_new_work()

    task = cluster.hold(SHORT_LEASE)
    guest.cut_power()
    guest.boot()
    assert task.finish() == LOST_AND_REPEATED
    cluster.check_new_work()
