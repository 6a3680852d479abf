"""The chart's pods on a real kubelet, with the Containerfile's image."""

from __future__ import annotations

from contextlib import closing

import pytest

from tests.containers.chart import render
from tests.platforms import debian, kubelet, programs
from tests.platforms.guest import UserModeLinux
from tests.platforms.kubelet import ADDRESSES, SERVERS
from tests.platforms.operating import UNDISTURBED, Operator

#: All pods have to fit on the guest's one core.
_VALUES = (
    "image=grampus:checkout,servers.resources.requests.cpu=100m,"
    "workers.default.resources.requests.cpu=100m,workers.default.resources.limits.memory=700Mi"
)
_GREEDY = """
workflow: greedy
tasks:
  eat:
    shell: python3 -c 'import time; [time.sleep(0.2) or b"x" * 2**23 for _ in range(200)]'
"""


@pytest.fixture
def guest(tmp_path):
    guest = UserModeLinux(tmp_path, debian.x86_system(), programs.installation("checkout"))
    with closing(guest):
        guest.boot()
        kubelet.start(guest)
        yield guest


def wait_until_ready(guest, names=ADDRESSES) -> None:
    def ready():
        return {name for name, status in kubelet.containers(guest).items() if status["ready"]}

    guest.until(lambda: ready() == set(names))


def restarts(guest) -> dict[str, int]:
    return {name: status["restartCount"] for name, status in kubelet.containers(guest).items()}


def test_the_pods_run_tasks_survive_a_greedy_one_and_stop_gracefully(guest):
    objects = render("--set", _VALUES)
    for name in SERVERS:
        kubelet.create_pod(guest, objects, name)
    wait_until_ready(guest, SERVERS)
    kubelet.create_pod(guest, objects, "worker")
    wait_until_ready(guest)
    guest.sh(f"echo {ADDRESSES['grampus-0']} grampus-api >> /etc/hosts; sync")
    url, data = "https://grampus-api:8470", "/srv/pods/grampus-0/data/node"
    variables = f"GRAMPUS_SERVER={url} GRAMPUS_CA={data}/tls/ca.pem GRAMPUS_TOKEN=$(< {data}/token)"
    cluster = Operator(guest, f"{variables} /opt/grampus/bin/grampus", url, data)
    cluster.publish(greedy=_GREEDY)
    cluster.check_new_work()

    # Kubernetes would kill the whole container at its limit.
    before = restarts(guest)
    assert "ran out of memory" in cluster.ended(cluster.start("greedy"))["reason"]
    assert restarts(guest) == before

    task = cluster.hold()
    # The pod's hook first asks whether the majority can spare it.
    kubelet.delete_pod(guest, "grampus-2")
    guest.until(lambda: guest.attempt("pgrep -f 'name=grampus-[2]'").returncode)

    kubelet.delete_pod(guest, "worker")
    guest.until(lambda: any(each["draining"] for each in cluster.workers()))
    assert task.finish() == UNDISTURBED
    guest.until(lambda: guest.attempt("pgrep -f 'grampus worker star[t]'").returncode)
