"""A team that fills a disk hurts only itself, and following the advice clears it up."""

import os
import re
import shutil
import subprocess
import sys

import pytest

from tests.acceptance.storage.test_disk import mount
from tests.support.processes.node import Ground, until
from tests.support.waiting import PATIENCE

#: A node that waits for seconds where it would wait for minutes.
HURRIED = """
from grampus.cli.main import main
from grampus.scheduler.health import driver, storage_watch
from grampus.server.maintenance import released_blobs as released

driver.INTERVAL_S, storage_watch._MEASURE_MS = 0.2, 0
released.INTERVAL_S, released.KEEP_MS, released.SHORT_KEEP_MS, released.SETTLE_MS = 0.2, 0, 0, 0
main()
"""
#: It has no name, so only its open descriptor shows whose it is.
FILL = "f=$(mktemp); exec 3> $f; rm $f; head -c 900M /dev/zero >&3; sleep 600"
KEEP = "workflow: etl_raw\ntasks: {a: {shell: head -c 20M /dev/urandom > rows, files: [rows]}}"


@pytest.fixture
def disk(tmp_path):
    (path := tmp_path / "disk").mkdir()
    if os.geteuid() or not mount("-t", "tmpfs", "-o", "size=200m", "tmpfs", str(path)):
        pytest.skip("only root can mount a small file system")
    yield path
    subprocess.run(["umount", "--lazy", str(path)], check=True)


def start(ground, client, name, command):
    text = f"workflow: {name}\ntasks: {{a: {{shell: '{command}'}}}}"
    return client.start(ground.write(f"{name}.yaml", text)).id


def test_the_attempt_that_fills_its_temporary_disk_is_stopped(tmp_path, disk):
    ground = Ground(tmp_path)
    del ground.env["GRAMPUS_PASS_ENV"]
    ground.env["TMPDIR"] = str(disk)
    with ground.up(), ground.client(PATIENCE) as client:
        other = start(ground, client, "other", f"until [ -e {tmp_path}/go ]; do sleep 0.1; done")
        hog = start(ground, client, "hog", FILL)
        assert client.wait(hog, PATIENCE).state == "FAILED"
        assert "it was filling its worker's disk" in client.tasks(hog)[0].attempts[0].error
        (tmp_path / "go").touch()
        assert client.wait(other, PATIENCE).state == "SUCCEEDED"
    assert os.listdir(disk) == []


def test_the_largest_team_waits_until_its_runs_are_deleted(tmp_path, disk):
    ground = Ground(tmp_path, data=disk / "data")
    plain, ground.base_command = ground.base_command, [sys.executable, "-c", HURRIED]
    with ground.up(), ground.client(PATIENCE) as client:
        ground.base_command = plain
        for team in ("etl_*", "ml_*"):
            client.quotas.set(team, slots=4)
        client.apply(ground.write("keep.yaml", KEEP))
        for _ in range(7):
            assert client.start("etl_raw", wait=True).state == "SUCCEEDED"

        def advice():
            return [each.remedy for each in client.cluster().conditions if each.kind == "low_disk"]

        (remedy,) = until(advice)
        assert re.search(r"team etl_\* \(.*, its tasks wait\)", remedy)
        held = client.submit("etl_raw").id
        assert client.wait(start(ground, client, "ml_train", "true"), PATIENCE).state == "SUCCEEDED"
        (task,) = client.explain(held).tasks
        assert "the servers are short of disk space" in task.reasons[0].text
        command = re.search(r"grampus (run delete [^)]*)", remedy)[1]
        assert ground.cli(*command.split(), "--yes").returncode == 0
        assert client.wait(held, PATIENCE).state == "SUCCEEDED"
        until(lambda: shutil.disk_usage(disk).free > 140 << 20)
