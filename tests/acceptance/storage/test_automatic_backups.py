"""Real nodes back themselves up and scrub their files, and the manual's commands restore them."""

import json
import re
import shutil
from pathlib import Path

import pytest

from tests.support.processes.cluster import site
from tests.support.processes.node import Ground
from tests.support.simulators.world.file_damage import harm_file
from tests.support.waiting import PATIENCE, until

MANUAL = Path(__file__).parents[3] / "docs/operations/backup.md"
FLOW = """
workflow: greet
tasks:
  say: {shell: 'cat greeting.txt; test "$WORD" = swordfish', env: {WORD: "{{ secrets.word }}"}}
"""
SCRUB = ("cluster", "check", "--scrub", "--wait", f"{PATIENCE:.0f}s")


def commands(heading):
    block = re.search(rf"## {heading}\n.*?```sh\n(.*?)```", MANUAL.read_text(), re.DOTALL)[1]
    return [line.split()[1:] for line in block.splitlines()]


def grampus(ground, *arguments):
    done = ground.cli(*arguments, timeout=2 * PATIENCE)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def publish(ground, client):
    (ground.folder / "project").mkdir()
    ground.write("project/greeting.txt", "hello")
    client.secrets.put("word", "swordfish")
    client.apply(ground.write("project/greet.yaml", FLOW))


def greet(client):
    run = client.wait(client.submit("greet"), PATIENCE)
    assert run.state == "SUCCEEDED"
    assert "hello" in "".join(piece.text for piece in client.logs(run, "say"))


def test_a_destroyed_node_is_restored_from_the_manual(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    ground = Ground(tmp_path)
    with ground.up(slots=1) as node, ground.client(PATIENCE) as client:
        publish(ground, client)
        client.kv.put("/colour", "blue")
        doctor = ground.cli("doctor", "--listen", f"127.0.0.1:{node.port}", "-o", "json")
        found = {each["name"]: each for each in json.loads(doctor.stdout)}
        assert "no automatic backup leaves the machine" in found["backups"]["found"]
        (save_key,) = commands("Back up the key")
        assert found["backup key"]["advice"].endswith(" ".join(save_key))
        assert ground.cli(*save_key[:-1], "data/backup.key").returncode == 2
        grampus(ground, *save_key)
        assert client.upkeep().is_key_saved

        taken, listed = (grampus(ground, *each) for each in commands("Automatic backups"))
        assert taken.strip() in listed
        assert re.search(r"(?m)^backup ", grampus(ground, "cluster", "status"))
        assert "finished" in grampus(ground, *SCRUB)
        assert (client.health(), client.expiry().last_snapshot) == ([], None)

    shutil.copytree(ground.data / "backups", "backups")
    for folder in (ground.data, "state", "project"):
        shutil.rmtree(folder)
    (backup,) = Path("backups").glob("auto-*")
    restore, (_, *options) = commands("Restore a single node")
    grampus(ground, *(word.replace("BACKUP", str(backup)) for word in restore))
    ground.env["GRAMPUS_BACKUP_INTERVAL"] = "3s"
    with ground.up(*options, slots=1), ground.client(PATIENCE) as client:
        assert client.kv.get("/colour").value == b"blue"
        greet(client)
        until(lambda: client.cluster().last_backup)


@pytest.mark.raft
@pytest.mark.timeout(400)
def test_a_cluster_lists_damage_and_failed_backups_of_all_its_nodes(tmp_path):
    with site(tmp_path) as ground:
        ground.grow()
        ground.worker("w")
        with ground.client(PATIENCE) as client:
            publish(ground, client)
            greet(client)
            rotten, blocked = ground.others(ground.leader())
            (blob,) = until(lambda: list(ground.folder_of(rotten).glob("blobs/??/*")))
            good = blob.read_bytes()
            for path in (blob, *ground.folder_of("w").glob("blobs/??/*")):
                harm_file(path, "flip", 40)
            for unpacked in ground.folder_of("w").rglob("greeting.txt"):
                harm_file(unpacked, "flip", 0)
            until(lambda: not client.upkeep().silent)

            scrubbed = ground.cli(*SCRUB, timeout=2 * PATIENCE)
            counts = {line[0]: line.split()[-1] for line in scrubbed.stdout.splitlines()[1:]}
            assert counts == {name: str(int(name == rotten)) for name in "abc"}, scrubbed.stderr
            assert (scrubbed.returncode, blob.read_bytes()) == (1, good)
            greet(client)

            (ground.folder_of(blocked) / "backups").touch()
            taken = ground.cli("cluster", "snapshot", "--now", timeout=2 * PATIENCE)
            assert len(taken.stdout.splitlines()) == 2
            assert f"the backup of {blocked} didn't succeed" in taken.stderr
            wanted = {("server_damage", rotten), ("worker_damage", "w"), ("backup_failed", blocked)}
            until(lambda: wanted <= {(each.kind, each.subject) for each in client.health()})
