"""Real nodes keep their large data in a bucket, through outages, snapshots and restores."""

import os
from contextlib import chdir, suppress

import pytest

from grampus.errors import Refused
from grampus.ledger.backup import read_contents
from tests.support.processes.cluster import site
from tests.support.processes.node import Ground, until
from tests.support.processes.seaweed import SECRET, WEED, Seaweed

FLOW = """
from grampus import task, workflow

@task
def make(letter: str, size: int):
    return letter.encode() * size

@task(group="%s")
def count(data):
    return len(data)

@workflow
def pair(letter: str, size: int = 2_000_000):
    count(make(letter, size))
"""
MODEL = "def predict(x):\n    return x\n" + "# weights\n" * 150_000
NOTE = b"1,2\n" * 500_000


def large_copies(*folders):
    """Returns the large blobs in these data folders, and makes them look unused."""
    found = []
    for file in (file for folder in folders for file in folder.glob("blobs/??/*")):
        with suppress(FileNotFoundError):
            if file.stat().st_size > 1 << 20:
                os.utime(file, (1, 1))
                found.append(file)
    return found


def eventually(condition):
    return until(condition, 120, every=0.5)


def succeeds_once(client, run):
    assert client.wait(run, 180).state == "SUCCEEDED"
    assert [len(task.attempts) for task in client.tasks(run)] == [1, 1]


def has_result(client, run, content):
    return client.result(run, "make", unpickle=True) == content


def cli(ground, *arguments):
    done = ground.cli("cluster", *map(str, arguments))
    assert done.returncode == 0, done.stderr
    print(done.stdout, done.stderr)
    return done.stdout


@pytest.mark.timeout(400)
def test_a_single_node_moves_to_a_bucket_and_is_restored_with_and_without_it(tmp_path):
    ground, from_url, from_file = (Ground(tmp_path / name) for name in "abc")
    bucket, away, key = tmp_path / "bucket", tmp_path / "away", tmp_path / "key"
    credentials = ground.data / "bucket.toml"
    bucket.mkdir()
    ground.env["GRAMPUS_BUCKET_CACHE"] = "1M"
    with ground.up(), ground.client(60) as client:
        ground.wait_for_version()
        client.apply(ground.write("pair.py", FLOW % "default"))
        client.secrets.put("password", "a long password")
        succeeds_once(client, old := client.submit("pair", {"letter": "o"}).id)
        with pytest.raises(Refused, match=r"nothing was changed.*bucket.toml doesn't exist"):
            client.set_storage(f"file://{bucket}")
        credentials.write_text(f'shared_folder = "{bucket}"')
        assert f"storage  file://{bucket}" in cli(ground, "storage", "set", f"file://{bucket}/")

        bucket.rename(away)
        new = client.submit("pair", {"letter": "n"}).id
        eventually(lambda: "is unavailable" in str(client.explain(new)))
        eventually(lambda: "cluster storage show" in str(client.cluster().advice))
        away.rename(bucket)
        succeeds_once(client, new)
        client.notes.put("team/table.csv", NOTE)
        with chdir(ground.tmp):
            (ground.tmp / "heavy.py").write_text(MODEL)
            client.models.add("heavy", "heavy:predict", alias="prod", example={"x": [5]})
        eventually(lambda: not large_copies(ground.data))
        assert (client.storage().objects, client.storage().pending) == (4, 0)

        client.save_snapshot(tmp_path / "all.tar")
        assert not large_copies(ground.data)
        assert "add --key FILE" in ground.cli("cluster", "snapshot", "--to-bucket").stderr
        url = cli(ground, "snapshot", "--to-bucket", "--key", key).strip()
        assert read_contents(next(bucket.glob("*/snapshots/*"))).size < 100_000
        assert client.notes.get("team/table.csv").content == NOTE
        client.models.download("heavy@prod", tmp_path / "model")
        assert next((tmp_path / "model").rglob("heavy.py")).read_text() == MODEL

    cli(from_url, "restore", url, "--bucket-credentials", credentials, "--key", key, "--yes")
    with from_url.up(), from_url.client(60) as client:
        eventually(lambda: not client.storage().pending)
        assert len(list(bucket.glob("*/blobs/*"))) == 8
        assert has_result(client, old, b"o" * 2_000_000)
        assert [secret.locked for secret in client.secrets.list()] == [False]

    bucket.rename(away)
    cli(from_file, "restore", tmp_path / "all.tar", "--yes")
    with from_file.up(), from_file.client(60) as client:
        assert client.storage().state == "embedded"
        assert has_result(client, new, b"n" * 2_000_000)


@pytest.fixture
def s3(tmp_path):
    server = Seaweed(tmp_path / "seaweed")
    try:
        server.start()
        yield server
    finally:
        server.stop()


@pytest.mark.peers
@pytest.mark.raft
@pytest.mark.timeout(1200)
@pytest.mark.skipif(not WEED, reason="needs SeaweedFS: put `weed` on PATH, or its path in WEED")
def test_three_servers_outlast_a_stopped_s3_server_and_a_killed_leader(tmp_path, s3):
    size, credentials = 40_000_000, tmp_path / "bucket.toml"
    with site(tmp_path) as three:
        three.env = {name: value for name, value in three.env.items() if "AWS_" not in name}
        three.env |= {"GRAMPUS_BUCKET_CREDENTIALS": str(credentials), "GRAMPUS_BUCKET_CACHE": "1M"}
        three.grow()
        three.worker("maker")
        with three.client(timeout=60) as client:
            # `count` has no worker yet, so it will have to read from the bucket.
            client.apply(three.write("pair.py", FLOW % "reader"))
            old = client.submit("pair", {"letter": "o", "size": size}).id
            eventually(lambda: client.task(old, "make").state == "SUCCEEDED")
            credentials.write_text(s3.credentials("wrong"))
            with pytest.raises(Refused, match="SignatureDoesNotMatch"):
                client.set_storage("s3://team/grampus")
            credentials.write_text(s3.credentials())
            cli(three, "storage", "set", "s3://team/grampus")
            eventually(lambda: not large_copies(*map(three.folder_of, "abc")))

            s3.stop()
            three.worker("reader", "--group", "reader")
            new = client.submit("pair", {"letter": "n", "size": size}).id
            eventually(lambda: all("is unavailable" in str(client.explain(r)) for r in (old, new)))
            eventually(lambda: client.storage().problems)
            assert "is unavailable" in cli(three, "storage", "show")
            three.kill(leader := three.leader())
            credentials.write_text(s3.credentials("wrong"))
            s3.start()
            eventually(lambda: "403" in str(client.explain(new)))
            credentials.write_text(s3.credentials())
            for run in (old, new):
                succeeds_once(client, run)
                assert client.result(run, "count") == size

            left = [three.folder_of(name) for name in three.others(leader)]
            eventually(lambda: not large_copies(*left))
            client.save_snapshot(tmp_path / "all.tar")
            assert read_contents(tmp_path / "all.tar").size > 2 * size
            copy, url = Ground(tmp_path / "copy"), client.save_snapshot_to_bucket().url
            cli(copy, "restore", url, "--bucket-credentials", credentials, "--yes")
            with copy.up(), copy.client(60) as restored:
                assert has_result(restored, new, b"n" * size)

            cli(three, "storage", "unset")
            eventually(lambda: client.storage().state == "embedded")
            s3.stop()
            assert len(large_copies(*left)) == 4
            assert has_result(client, old, b"o" * size)
        for server in three.servers.values():
            assert "Traceback" not in server.said()
            assert SECRET not in server.said()


WIDE = """
from grampus import task, workflow

@task
def letters(text: str):
    return list(text)

@task
def make(letter: str):
    return letter.encode() * 40_000_000

@task(group="reader")
def count(data):
    return data.count(data[:1])

@workflow
def wide(text: str):
    count.map(make.map(letters(text)))
"""


@pytest.mark.peers
@pytest.mark.raft
@pytest.mark.timeout(1200)
@pytest.mark.skipif(not WEED, reason="needs SeaweedFS: put `weed` on PATH, or its path in WEED")
def test_results_bypass_the_servers_while_the_leader_changes(tmp_path, s3):
    credentials = tmp_path / "bucket.toml"
    credentials.write_text(s3.credentials())
    with site(tmp_path) as three:
        three.env = {name: value for name, value in three.env.items() if "AWS_" not in name}
        three.env["GRAMPUS_BUCKET_CREDENTIALS"] = str(credentials)
        three.grow()
        workers = three.worker("maker"), three.worker("reader", "--group", "reader")
        with three.client(timeout=60) as client:
            client.apply(three.write("wide.py", WIDE))
            assert "read and write directly" in cli(three, "storage", "set", "s3://team/grampus")
            run = client.submit("wide", {"text": "abcdeff"}).id
            until(lambda: client.storage().objects, 120)
            three.kill(three.leader())
            assert client.wait(run, 300).state == "SUCCEEDED"
            assert client.result(run, "count") == [40_000_000] * 7
            assert client.result_info(run, "make.0").preview.type.endswith("bytes")
            assert (client.storage().objects, client.storage().worker_problems) == (6, {})
        assert not large_copies(*map(three.folder_of, "abc"))
        for node in (*three.servers.values(), *workers):
            assert "Traceback" not in node.said()
            assert "X-Amz" not in node.said()
