"""Each kind of stored file, on each kind of node, with each kind of damage.

Every answer is right or a named error, and a cluster heals by itself. CI runs a few cells.
`test_reused_copies.py` has the copies that workers reuse.
"""

import os
import shutil
from contextlib import suppress
from itertools import product

import pytest

from grampus.errors import GrampusError
from grampus.storage.damage_notes import read_damage
from grampus.storage.data_folder import read_node_id
from tests.support.processes.cluster import site
from tests.support.processes.node import Ground, until
from tests.support.simulators.world.file_damage import HARMS, harm_file
from tests.support.waiting import PATIENCE

pytestmark = pytest.mark.raft
FILES = {
    "ledger": "ledger/**/ledger.db",
    "wal": "ledger/**/ledger.db-wal",
    "log": "log/**/*.log",
    "blob": "blobs/??/*",
    "output": "logs/*.db*",
    "identity": "node.toml",
    "key": "tls/node-key.pem",
    "ca-key": "tls/ca-key.pem",
    "ca": "tls/ca.pem",
    "certificate": "tls/node.pem",
    **{name: name for name in ("generation", "trail", "sightings", "members", "spare-keys")},
}
#: These contain the text that a test reads back.
WITH_TEXT = ("ledger", "wal", "log", "blob", "output")
NEED_NEW_ID = ("log", "identity", "key", "ca-key", "generation", "trail")
#: A running server has these in memory, so they matter at its next start.
READ_AT_START = ("log", "trail", "sightings", "members", "spare-keys")
FLOW = """workflow: large
tasks:
  only: {shell: "echo TEXT; printf '{\\"text\\": \\"%040000dTEXT\\"}' 7 > $GRAMPUS_OUTPUT"}
"""


def table(*columns, in_ci):
    return [
        pytest.param(*cell, marks=() if " ".join(cell) in in_ci else pytest.mark.peers)
        for cell in product(*columns, HARMS, ("running", "stopped"))
    ]


class Stored:
    """A text in a key, or in the result and the output of a run."""

    def __init__(self, ground, kind):
        self.kind, self.text = kind, f"limit={os.urandom(8).hex()}"
        self.run = None
        with ground.client(PATIENCE) as client:
            # The text ends up in a page of its own, which no other write replaces.
            self.value = b"x" * 12_000 + self.text.encode() + b"x" * 40
            if kind in ("blob", "output"):
                client.apply(ground.write("flow.yaml", FLOW.replace("TEXT", self.text)))
                self.run = client.wait(client.start("large").id, PATIENCE).id
            else:
                client.kv.put(f"/{self.text[6:]}", self.value)
                client.kv.put("/later", b"")

    def files(self, folder):
        found = [path for path in folder.glob(FILES[self.kind]) if path.is_file()]
        if self.kind in WITH_TEXT:
            return [path for path in found if self.text.encode() in path.read_bytes()]
        return found

    def harm(self, folder, harm):
        for path in self.files(folder):
            data = path.read_bytes()
            places = [min(len(data) // 2, 100) - 1]
            if self.kind in WITH_TEXT:
                places = [data.rindex(self.text.encode()), data.index(self.text.encode())]
            for at in dict.fromkeys(places):
                harm_file(path, harm, at)

    def is_readable(self, client):
        """Fails on a wrong answer."""
        with suppress(GrampusError), client:
            client.kv.put("/later", b"")  # It empties the caches of the readers.
            if self.run is None:
                assert client.kv.get(f"/{self.text[6:]}").value == self.value
            else:
                assert client.result(self.run, "only") == {"text": f"{7:040000}{self.text}"}
                assert [x.text.strip() for x in client.logs(self.run, "only")] == [self.text]
            return True
        return False


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with site(tmp_path_factory.mktemp("damage"), tls=True) as ground:
        ground.grow()
        # Clients mustn't depend on the folder that is damaged.
        shutil.copytree(ground.folder_of("a") / "tls", ground.folder / "client/tls")
        shutil.copy(ground.folder_of("a") / "token", ground.folder / "client")
        ground.client_folder = ground.folder / "client"
        yield ground


def choose(cluster, role):
    cluster.settled(3)
    name = cluster.leader() if role == "leader" else cluster.others(cluster.leader())[0]
    folder = cluster.folder_of(name)
    shutil.rmtree(folder / "damaged", ignore_errors=True)
    (folder / "damage.json").unlink(missing_ok=True)
    return name, folder


def is_repaired(folder):
    return (notes := read_damage(folder)) and all(note.is_repaired for note in notes)


def assert_healed(cluster, stored):
    for name in "abc":
        until(lambda name=name: stored.is_readable(cluster.client(servers=name)), PATIENCE, 0.2)
    cluster.settled(3)
    for server in cluster.servers.values():
        assert "Traceback" not in server.said()


CI_CELLS = (
    "leader ledger flip running",
    "follower ledger truncate stopped",
    "follower log zero stopped",
    "follower ca-key flip running",
)


@pytest.mark.parametrize(
    ("role", "kind", "harm", "when"), table(("leader", "follower"), FILES, in_ci=CI_CELLS)
)
def test_a_server_heals(cluster, role, kind, harm, when):
    if kind in ("blob", "output") and not cluster.workers:
        cluster.worker("w1")
    name, folder = choose(cluster, role)
    stored, node_id = Stored(cluster, kind), read_node_id(folder)
    if kind in ("blob", "output") and role == "follower":  # Only one of them needs to have it.
        others = cluster.others(cluster.leader())
        name, *_ = until(lambda: [x for x in others if stored.files(cluster.folder_of(x))])
        folder = cluster.folder_of(name)
        node_id = read_node_id(folder)
    until(lambda: stored.files(folder))
    if when == "stopped" and kind == "ledger":
        cluster.servers[name].stop()
    elif when == "stopped":
        cluster.kill(name)
    stored.harm(folder, harm)
    if when == "stopped" or kind in READ_AT_START:
        cluster.launch(name)
    if kind in ("ledger", *NEED_NEW_ID):

        def has_noticed():
            assert cluster.servers[name].process.poll() is None, cluster.servers[name].said()
            stored.is_readable(cluster.client(1, servers=name))
            return is_repaired(folder)

        until(has_noticed, PATIENCE, 0.2)
        assert set(os.listdir(folder / "damaged")) > {"times"}
    assert_healed(cluster, stored)
    assert (read_node_id(folder) != node_id) == (kind in NEED_NEW_ID)


def test_a_server_whose_folder_is_deleted_returns_under_a_new_id(cluster):
    _, folder = choose(cluster, "leader")
    stored, node_id = Stored(cluster, "ledger"), read_node_id(folder)
    shutil.rmtree(folder, ignore_errors=True)
    until(lambda: is_repaired(folder))
    assert_healed(cluster, stored)
    assert read_node_id(folder) != node_id


@pytest.mark.parametrize(
    ("kind", "harm", "when"),
    table(("ledger", "wal", "log", "blob", "identity"), in_ci=["ledger zero running"]),
)
def test_a_single_node_is_right_or_names_its_backup(tmp_path, kind, harm, when):
    ground = Ground(tmp_path)
    node = ground.start(slots=1).ready()
    try:
        stored, client = Stored(ground, kind), ground.client(1)
        until(lambda: stored.files(ground.data))
        if when == "stopped":
            node.stop() if kind == "ledger" else node.kill()
        stored.harm(ground.data, harm)
        if when == "running":
            stored.is_readable(client)
            if kind == "ledger":
                assert_names_backup(node)
        node.kill()
        node = ground.start(slots=1)
        is_right = node.process.stdout.readline() and stored.is_readable(ground.client(1))
        if kind != "blob" and not (kind == "wal" and is_right):  # The log can replace the WAL.
            assert_names_backup(node)
    finally:
        node.kill()
        ground.kill_all()


def assert_names_backup(node):
    code, said = node.ended()
    assert code == 4, said
    assert "No other server has a copy" in said.splitlines()[-1]
    assert "grampus cluster restore" in said.splitlines()[-1]


@pytest.mark.parametrize(
    ("kind", "harm", "when"), table(("blob", "identity", "key", "ca", "certificate"), in_ci=[])
)
def test_a_worker_is_right_or_names_the_file(cluster, kind, harm, when):
    while cluster.workers:
        (other := cluster.workers.popitem()[1]).process.terminate()
        other.ended()
        other.kill()
    name = f"{kind}-{harm}-{when}"
    worker, folder = cluster.worker(name), cluster.folder_of(name)
    stored = Stored(cluster, kind)
    if when == "stopped":
        worker.stop()
    stored.harm(folder, harm)
    if when == "stopped":
        worker.kill()
        worker = cluster.launch_worker(name)
        if kind != "blob":
            code, said = worker.ended()
            assert (code, str(folder) in said.splitlines()[-1]) == (4, True), said
            return
    for each in (stored, Stored(cluster, "blob")):
        assert each.is_readable(cluster.client(PATIENCE))
