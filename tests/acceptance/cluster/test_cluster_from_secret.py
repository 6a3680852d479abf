"""Real servers that are all started with the same --peers and --secret-file."""

from __future__ import annotations

import re
import shutil
import socket
import ssl

import httpx
import pytest

from grampus.config import load_config
from grampus.sdk.client import Client
from tests.support.ports import free_ports
from tests.support.processes.cluster import Site
from tests.support.processes.node import COMMAND, Node, until

pytestmark = [pytest.mark.raft, pytest.mark.timeout(400)]


class Peers(Site):
    def __init__(self, folder):
        super().__init__(folder, "abcd")
        self.spare_port = self.ports.pop("d")
        self.ports = dict(zip("abc", sorted(self.ports.values()), strict=True))
        (folder / "groups").mkdir()
        for name in ("secret", "wrong", "groups/batch"):
            self.write(name, name * 8)

    def peer(self, name, secret="secret"):
        return self.launch(
            name, "--peers", ",".join(map(self.address, "abc")), "--tls-name", "api.test",
            "--secret-file", str(self.folder / secret),
            "--worker-secrets", str(self.folder / "groups"),
        )  # fmt: skip

    def batch_worker(self, name, secret="groups/batch"):
        command = [
            *COMMAND, "worker", "start", "--data", str(self.folder_of(name)), "--name", name,
            "--join", self.address("b"), "--group", "batch",
            "--secret-file", str(self.folder / secret),
            "--ready-file", f"{self.folder}/{name}.ready",
        ]  # fmt: skip
        self.workers[name] = Node(self, command, log=f"{name}.log")
        return self.workers[name]

    def client(self, timeout=30.0):
        folder = self.folder_of("b")
        until((folder / "token").exists)
        flags = {"token_file": folder / "token", "ca": folder / "tls/ca.pem"}
        flags["server"] = f"https://{self.address('b')}"
        return Client(config=load_config(flags, environ=self.env), timeout=timeout)

    def variables(self):
        """Returns the settings with which commands reach the cluster."""
        return {
            "GRAMPUS_SERVER": f"https://{self.address('b')}",
            "GRAMPUS_TOKEN_FILE": str(self.folder_of("b") / "token"),
            "GRAMPUS_CA": str(self.folder_of("b") / "tls/ca.pem"),
        }

    def empty(self, names):
        for name in names:
            self.kill(name)
            shutil.rmtree(self.folder_of(name))

    def assemble(self, names="abc"):
        for node in [self.peer(name) for name in names]:
            node.ready(pattern="ready https://.*\n")
        return self.settled(3)


@pytest.fixture
def site(tmp_path):
    made = Peers(tmp_path)
    try:
        yield made
    finally:
        made.end()


def says(node, text):
    until(lambda: text in node.said() or node.process.poll() is not None, every=0.1)
    assert text in node.said()


def refuses(node, text):
    code, said = node.ended()
    assert code, said
    assert text in said
    assert "Traceback" not in said


def test_servers_found_one_cluster_and_replace_an_emptied_one(site):
    worker = site.batch_worker("w")
    for node in [site.peer(name) for name in "ba"]:
        says(node, "only when all peers respond")
    with socket.create_connection(("127.0.0.1", site.ports["a"] + 1)) as plain:
        distrusting = f"127.0.0.1:{plain.getsockname()[1]} closed"
        with pytest.raises(ssl.SSLCertVerificationError):
            ssl.create_default_context().wrap_socket(plain, server_hostname="localhost")
    refuses(site.peer("c", "wrong"), "the secrets differ")
    assert not (site.folder / "w.ready").exists()
    before = site.assemble("c")
    assert distrusting not in site.servers["a"].said()
    worker.ready(pattern="ready w\n")
    until((site.folder / "w.ready").exists)
    context = ssl.create_default_context(cafile=site.folder_of("a") / "tls/ca.pem")
    probe = f"https://{site.address('c')}/readyz?for=voting"
    until(lambda: httpx.get(probe, verify=context, trust_env=False).is_success)
    with socket.create_connection(("127.0.0.1", site.ports["b"])) as plain:
        context.wrap_socket(plain, server_hostname="api.test").close()
    with site.client() as client:
        client.kv.put("/kept", "yes")

    site.empty("a")
    with site.client() as client:
        until(lambda: client.cluster().can_lose == 0)
    access = [
        "--server",
        f"https://{site.address('b')}",
        "--ca",
        f"{site.folder_of('b')}/tls/ca.pem",
    ]
    access += ["--token-file", f"{site.folder_of('b')}/token"]
    update = Node(site, [*COMMAND, "cluster", "wait-to-stop", "c", *access], log="update.log")
    site.workers["update"] = update
    says(update, "waiting for a")
    assert update.process.poll() is None
    after = site.assemble("a")
    assert update.ended()[0] == 0
    assert after.cluster == before.cluster
    old_ids = [member.id for member in before.members]
    assert [member.name for member in after.members if member.id not in old_ids] == ["a"]
    with site.client() as client:
        assert client.kv.get("/kept").value == b"yes"

    (site.folder / "groups/batch").rename(site.folder / "revoked")
    refuses(site.batch_worker("late", "revoked"), "isn't the secret of the group batch")


@pytest.mark.peers
def test_a_clone_and_a_lost_majority_are_refused_and_the_survivor_recovers(site):
    before = site.assemble()
    with site.client() as client:
        client.kv.put("/kept", "yes")
        client.kv.get("/kept")
    site.hold("c")
    clone = shutil.copytree(site.folder_of("c"), site.folder / "clone")
    site.go_on("c")
    # Like a copy of the whole disk, it passes the check of the inodes.
    identity = clone / "node.toml"
    identity.write_text(re.sub(r"(machine|place) = .*\n", "", identity.read_text()))
    options = ["--data", str(clone), "--listen", f"127.0.0.1:{site.spare_port}"]
    site.servers["clone"] = Node(site, [*COMMAND, "server", "start", *options], "clone.log")
    refuses(site.servers["clone"], "its folder runs twice")
    site.settled(3)

    site.empty("ac")
    for node in [site.peer(name) for name in "ac"]:
        says(node, "grampus cluster recover")
    for name in "abc":
        site.servers[name].stop()
    recovered = site.cli("cluster", "recover", "--data", str(site.folder_of("b")), "--yes")
    assert recovered.returncode == 0, recovered.stderr
    assert site.assemble().cluster == before.cluster
    with site.client() as client:
        assert client.kv.get("/kept").value == b"yes"


@pytest.mark.peers
def test_old_folders_and_workers_refuse_a_new_cluster(site):
    before = site.assemble()
    worker = site.batch_worker("w").ready(pattern="ready w\n")
    site.empty("ab")
    site.kill("c")
    old = site.folder_of("c").rename(site.folder / "old")
    assert site.assemble().cluster != before.cluster
    says(worker, "not a node of this cluster")
    with site.client() as client:
        assert not client.workers()
    site.empty("c")
    old.rename(site.folder_of("c"))
    refuses(site.peer("c"), f"this folder belongs to cluster {before.cluster}")
    assert site.cli("cluster", "recover", "--data", str(site.folder_of("c")), "--look").stdout


@pytest.mark.peers
def test_all_peers_move_to_new_addresses(site):
    before = site.assemble()
    with site.client() as client:
        client.kv.put("/colour", "blue")
    for name in "abc":
        site.kill(name)
    site.ports = dict(zip("abc", (site.ports["b"], *free_ports(2)), strict=True))
    assert site.assemble().history == before.history
    wanted = set(map(site.address, "abc"))
    until(lambda: {each.address for each in site.settled(3).members} == wanted)
    with site.client() as client:
        assert client.kv.get("/colour").value == b"blue"
