"""The units for a server, a worker and a spot machine, side by side in one guest."""

from __future__ import annotations

import re

import pytest

from tests.platforms import manual, systemd
from tests.platforms.operating import (
    LOST_AND_REPEATED,
    SHORT_LEASE,
    STOPPED_AND_REPEATED,
    UNDISTURBED,
    WORK,
    Operator,
)


def as_worker(text: str) -> str:
    """The manual asks for a separate account next to a server."""
    return re.sub(r"(-o |-g |-Hu |User=|--group )grampus\b", r"\1worker", text)


def start_once_by_hand(guest, commands: str, account: str) -> None:
    guest.write(f"{WORK}/{account}.sh", commands)
    guest.sh(f"""
        cd {WORK}
        systemd-run -d -u by-hand-{account} bash -e {account}.sh
        until journalctl -o cat -u by-hand-{account} | grep '^ready '; do
            systemctl is-active by-hand-{account} || {{ journalctl -u by-hand-{account}; exit 1; }}
            sleep 1
        done
        kill -INT $(pgrep --oldest -u {account} -f bin/grampus)
        while systemctl is-active by-hand-{account}; do sleep 1; done
    """)


def start_server(guest) -> Operator:
    start_once_by_hand(guest, manual.FOUND_SERVER, "grampus")
    systemd.enable(guest, "grampus-server", manual.SERVER_UNIT)
    cluster = Operator(guest, systemd.GRAMPUS, "https://10.0.0.1:8470", "/var/lib/grampus")
    cluster.wait_for_workers(0)
    cluster.publish()
    guest.sh(as_worker(manual.CREATE_ACCOUNT))
    # The guest has one core, and some tests hold two tasks.
    guest.write(
        "/etc/systemd/system/grampus-.service.d/slots.conf",
        "[Service]\nEnvironment=GRAMPUS_SLOTS=4",
    )
    return cluster


def start_worker(cluster: Operator) -> None:
    cluster.grampus("cluster token --role worker > w1.join")
    start_once_by_hand(cluster.guest, as_worker(manual.JOIN_WORKER), "worker")
    systemd.enable(cluster.guest, "grampus-worker", as_worker(manual.WORKER_UNIT))
    cluster.wait_for_workers()


@pytest.fixture
def guest(request, tmp_path):
    with systemd.machine(tmp_path, getattr(request, "param", "checkout")) as guest:
        yield guest


def test_a_server_and_a_worker_through_crashes_a_shutdown_and_a_power_cut(guest):
    cluster = start_server(guest)
    start_worker(cluster)
    assert guest.attempt("sudo -u worker cat /var/lib/grampus/token").returncode != 0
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
    released = cluster.get("/cluster")["apply_version"]
    survivor, stopped = cluster.hold(), cluster.hold()
    systemd.install_checkout(guest)
    guest.sh("systemctl restart grampus-server")
    guest.until(lambda: cluster.get("/cluster")["apply_version"] > released)
    assert survivor.finish() == UNDISTURBED
    cluster.check_new_work()

    guest.sh("systemctl restart grampus-worker")
    stopped.wait_for("started", "terminated", "started")
    assert stopped.finish() == STOPPED_AND_REPEATED
    cluster.check_new_work()


def test_a_spot_worker_through_a_notice_a_crash_and_a_power_cut(guest):
    cluster = start_server(guest)
    guest.sh("install -d -o worker /etc/grampus /mnt/shared/checkpoints")
    cluster.grampus("cluster token --role worker --reusable > /etc/grampus/join-token")
    systemd.enable(guest, "grampus-spot", as_worker(manual.SPOT_UNIT))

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
