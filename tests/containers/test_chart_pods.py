"""The pods of `helm template` and the services of the compose file, from the image, under work."""

from __future__ import annotations

import base64
import os
import shutil
import string
from concurrent.futures import ThreadPoolExecutor

import pytest
import yaml

from tests.containers.chart import CHART, render
from tests.containers.image import build_if_outdated
from tests.containers.pods import USER, Pods
from tests.support.processes.lan import Lan
from tests.support.waiting import until

pytestmark = [pytest.mark.peers, pytest.mark.kubernetes, pytest.mark.timeout(1800)]
SERVERS = ["grampus-0", "grampus-1", "grampus-2"]
#: Each attempt writes its number until the file `go` exists, for at most ten minutes.
TASK = (
    "for n in $(seq 3000); do echo $GRAMPUS_ATTEMPT >> /mnt/{name};"
    " [ -e /mnt/go ] && exit 0; sleep 0.2; done; exit 1"
)


@pytest.fixture(scope="module")
def image():
    build_if_outdated()


@pytest.fixture
def pods(tmp_path, image):
    objects = render("--set", "workers.default.env.GRAMPUS_SLOTS=1")
    lan = Lan(string.ascii_lowercase[:10])
    try:
        made = Pods(tmp_path, lan, objects)
        yield made
        made.end()
    finally:
        lan.close()


def start_servers(pods, names=SERVERS):
    for name in names:
        pods.start_pod("StatefulSet", name)
    probe = pods.spec("StatefulSet")["containers"][0]["startupProbe"]
    within = probe["periodSeconds"] * probe["failureThreshold"]
    until(lambda: all(map(pods.passes_probes, SERVERS)), within, every=1.0)
    return pods.settled(3)


def submit(pods, names="t", lease="10m", server="grampus-1"):
    tasks = {name: {"shell": TASK.format(name=name), "lease": lease} for name in names}
    with pods.client(name=server) as client:
        client.apply(pods.write("work.yaml", yaml.safe_dump({"workflow": "work", "tasks": tasks})))
        return client.submit("work").id


def attempts(pods, name="t"):
    file = pods.shared / name
    return file.read_text().split() if file.exists() else []


def start_work(pods, lease="10m"):
    pods.start_pod("Deployment", "worker")
    run = submit(pods, lease=lease)
    until(lambda: attempts(pods))
    until((pods.folder / "worker-data/ready").exists)
    return run


def finish(pods, run, server="grampus-1"):
    (pods.shared / "go").touch()
    with pods.client(name=server) as client:
        assert client.wait(run, 120).state == "SUCCEEDED"


@pytest.mark.parametrize("order", [(0, 1, 2), (2, 1, 0)])
def test_pods_start_in_any_order(pods, order):
    worker = pods.start_pod("Deployment", "worker")
    until(lambda: "retrying" in worker.said())
    *first, last = (SERVERS[number] for number in order)
    for name in first:
        server = pods.start_pod("StatefulSet", name)
        until(lambda server=server: "only when all peers respond" in server.said())
        assert not pods.passes_probes(name)
    start_servers(pods, [last])
    finish(pods, submit(pods))
    assert "work" in pods.execute("grampus-0", "grampus", "run", "list")


def test_everything_restarts_with_new_addresses_machine_ids_and_group_rights(pods):
    before = start_servers(pods)
    run = start_work(pods, lease="30s")
    for name in ["worker", *SERVERS]:
        pods.kill(name)
    pods.start_pod("Deployment", "next")
    after = start_servers(pods)
    assert {member.id for member in after.members} == {member.id for member in before.members}
    finish(pods, run)


def test_an_emptied_server_is_replaced(pods):
    before = start_servers(pods)
    run = start_work(pods)
    for name in SERVERS:
        pods.kill(name)
    shutil.rmtree(pods.folder / "grampus-0-data")
    alone = pods.start_pod("StatefulSet", "grampus-0")
    until(lambda: "only when all peers respond" in alone.said())
    after = start_servers(pods, SERVERS[1:])
    assert after.cluster == before.cluster
    old_ids = {member.id for member in before.members}
    assert [member.name for member in after.members if member.id not in old_ids] == ["grampus-0"]
    finish(pods, run, "grampus-0")
    assert set(attempts(pods)) == {"1"}


def test_an_update_waits_while_the_majority_depends_on_the_pod(pods):
    start_servers(pods)
    hook = pods.spec("StatefulSet")["containers"][0]["lifecycle"]["preStop"]["exec"]["command"]
    pods.execute("grampus-2", *hook)  # It also works if only root may write the pod's log.
    os.chown(pods.folder / "grampus-2.log", USER, USER)  # runc does this.
    pods.kill("grampus-0")
    with pods.client() as client:
        until(lambda: client.cluster().can_lose == 0)
    with ThreadPoolExecutor() as threads:
        stopping = threads.submit(pods.execute, "grampus-2", *hook)
        until(lambda: "waiting for grampus-0" in pods.servers["grampus-2"].said())
        assert not stopping.done()
        start_servers(pods, ["grampus-0"])
        stopping.result(60)


def test_workers_scale_from_zero_to_five_and_back_without_repeating_a_task(pods):
    start_servers(pods)
    run = submit(pods, "abcde")
    workers = {f"w{n}": pods.start_pod("Deployment", f"w{n}") for n in range(5)}
    until(lambda: all(attempts(pods, name) for name in "abcde"))
    for name in workers:
        pods.terminate(name)
    until(lambda: all("draining" in worker.said() for worker in workers.values()))
    finish(pods, run)
    assert [worker.ended()[0] for worker in workers.values()] == [0] * 5
    assert {number for name in "abcde" for number in attempts(pods, name)} == {"1"}
    with pods.client() as client:
        until(lambda: not client.workers(), every=0.5)
    assert all(map(pods.passes_probes, SERVERS))


def test_a_worker_that_is_cut_off_is_replaced_without_overlap(pods):
    start_servers(pods)
    run = start_work(pods, lease="30s")
    pods.lan.pull(pods.machines["worker"])
    pods.start_pod("Deployment", "next")
    until(lambda: attempts(pods).count("2") >= 10, every=0.5)
    finish(pods, run)
    assert attempts(pods) == sorted(attempts(pods))


def test_a_snapshot_of_the_cron_job_restores_the_cluster(pods):
    start_servers(pods)
    run = submit(pods)
    files = {"token": "/data/node/token", "ca.pem": "/data/node/tls/ca.pem"}
    texts = {key: pods.execute("grampus-0", "cat", path) + "\n" for key, path in files.items()}
    data = {key: base64.b64encode(text.encode()) for key, text in texts.items()}
    pods.objects["Secret", "api"] = {"data": data}
    code, said = pods.start_pod("CronJob", "job").ended()
    assert code == 0, said
    shutil.copyfile(pods.folder / "job-snapshots/job.tar", pods.shared / "backup.tar")
    for name in SERVERS:
        pods.kill(name)
        shutil.rmtree(pods.folder / f"{name}-data")
    restore = "grampus cluster restore /mnt/backup.tar --no-hold --yes --name grampus-0 --listen"
    command = [*restore.split(), "grampus-0.grampus.team.svc:8470"]
    mounts = {"/data": pods.volume("grampus-0-data")}
    code, said = pods.start_container("restore", command, {}, mounts, []).ended()
    assert code == 0, said
    start_servers(pods)
    pods.start_pod("Deployment", "worker")
    finish(pods, run)


def test_the_image_runs_a_single_node_by_default(pods):
    assert pods.image["User"] == f"{USER}:{USER}"
    command, mounts = (
        pods.image["Entrypoint"] + pods.image["Cmd"],
        {"/data": pods.volume("up-data")},
    )
    pods.start_container("up", command, {}, mounts, []).ready(pattern="ready https://.*\n")
    finish(pods, submit(pods, server="up"), "up")


def test_the_commands_of_the_compose_file(pods):
    for name, service in yaml.safe_load((CHART.parent / "compose.yaml").read_text())[
        "services"
    ].items():
        mounts = {"/data": pods.volume(f"{name}-data")}
        for secret in service["secrets"]:
            if isinstance(secret, str):
                secret = {"source": secret, "target": f"/run/secrets/{secret}"}
            file = pods.write(f"{name}-{secret['source']}", secret["source"] * 8)
            mounts[secret["target"]] = file
        command = pods.image["Entrypoint"] + service["command"]
        pods.start_container(name, command, service.get("environment", {}), mounts, [name])
    for node in pods.servers.values():
        node.ready(pattern="ready .*\n")
    finish(pods, submit(pods, server="server-0"), "server-0")
