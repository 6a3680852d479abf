"""Confirmed writes survive an upgrade even if they were only in a log, or only on some servers.

`make_tails.py` made the folders, and says what is in them.
"""

from contextlib import closing
from pathlib import Path

import pytest

from grampus.storage.generation import Generation
from grampus.storage.sqlite import Database
from grampus.storage.wal.log import DurableLog
from tests.promises.make_folders import READY, listen_at
from tests.promises.make_tails import ROUNDS
from tests.promises.releases import NEWEST
from tests.promises.test_folders import alone, migration, site, unpack  # noqa: F401
from tests.support.processes.node import Ground, until

RELEASES = sorted(file.parent.name for file in Path(__file__).parent.glob("*/node-tail.tar.xz"))


def for_each_release(test):
    rotating = pytest.mark.rotates("release", always=[NEWEST])(test)
    return pytest.mark.parametrize("release", RELEASES)(rotating)


def applied_and_logged(folder):
    """Returns the last index in the ledger, and the last one in the log."""
    generation = Generation.current(folder)
    with closing(Database.open(generation.ledger / "ledger.db", readonly=True)) as ledger:
        applied = ledger.value("SELECT value FROM meta WHERE key = 'applied_index'")
    with closing(DurableLog.open(generation.log)) as log:
        return applied, log.last_index


def check_rounds(client):
    client.trust_clock()
    assert [key.value.decode() for key in client.kv.range("/rounds/")] == list(ROUNDS)
    for name in ROUNDS:
        (run,) = client.runs(name)
        assert (run.state, client.result(run, "say")) == ("SUCCEEDED", {"word": name})
        assert len(client.task(run, "say").attempts) == 1
        assert client.notes.get(f"{name}.txt").content == name.encode()


def check_nobody_migrates_alone(cluster):
    before = [applied_and_logged(cluster.folder_of(name)) for name in "ab"]
    code, said = cluster.launch("a").ended()
    assert code
    assert "start each of them with: grampus server start --migrate" in said
    waiting = [cluster.launch(name, "--migrate") for name in "ab"]
    until(lambda: all("these are missing: c\n" in each.said() for each in waiting))
    for each in waiting:
        each.stop()
    assert [applied_and_logged(cluster.folder_of(name)) for name in "ab"] == before


@for_each_release
def test_a_node_applies_the_tail_of_its_log(release, tmp_path):
    unpack(release, "node-tail", tmp_path / "measured")
    applied, logged = applied_and_logged(tmp_path / "measured/node")
    assert logged > applied + 10

    unpack(release, "node-tail", tmp_path)
    ground = Ground(tmp_path, tmp_path / "node")
    ground.env["GRAMPUS_RETENTION"] = "3650d"
    with ground.up(), ground.client() as client:
        check_rounds(client)


@pytest.mark.raft
@for_each_release
def test_servers_that_stopped_at_different_indexes_catch_up(release, site):  # noqa: F811
    unpack(release, "cluster-tails", site.folder / "measured")
    (a, a_log), (b, b_log), (c, c_log) = (
        applied_and_logged(site.folder / "measured" / name) for name in "abc"
    )
    assert b < c < a
    assert c_log < min(a_log, b_log)

    unpack(release, "cluster-tails", site.folder)
    listen_at(site, int((site.folder / "port").read_text()))
    site.env["GRAMPUS_RETENTION"] = "3650d"
    if migration(release):
        check_nobody_migrates_alone(site)
    for name in "abc":
        site.launch(name, *migration(release))
    for node in site.servers.values():
        node.ready(pattern=READY)
    site.settled(3)
    site.wait_for_version()
    for name in "abc":
        with site.client(60, servers=name) as client:
            check_rounds(client)
    site.env["GRAMPUS_SERVER"] = f"http://{site.address('a')}"
    site.env["GRAMPUS_TOKEN_FILE"] = str(site.folder_of("a") / "token")
    compared = site.cli("cluster", "check")
    assert compared.returncode == 0, compared.stdout + compared.stderr
    if migration(release):
        assert [x for x in "abc" if "is migrated" in site.servers[x].said()] == ["a"]
        assert len(list(site.folder.glob("[abc]/before-upgrade/ledger/ledger.db"))) == 3


@pytest.mark.raft
def test_the_only_survivor_of_an_old_cluster_is_recovered_with_its_tail(site):  # noqa: F811
    unpack("09e5bd9", "cluster-tails", site.folder)
    listen_at(site, int((site.folder / "port").read_text()))
    site.env["GRAMPUS_RETENTION"] = "3650d"
    done = site.cli("cluster", "recover", "--data", str(site.folder_of("b")), "--no-hold", "--yes")
    assert done.returncode == 0, done.stderr
    site.launch("b").ready(pattern=READY)
    with site.client(60, servers="b") as client:
        check_rounds(client)
    assert "recovered without this server" in site.launch("a", "--migrate").ended()[1]
