"""A worker with a small disk makes room, and passes on what can never fit."""

import os
import subprocess

import pytest

from tests.acceptance.storage.test_disk import mount
from tests.support.processes.cluster import site
from tests.support.waiting import PATIENCE

pytestmark = pytest.mark.raft
MB = 1_000_000
RESULT = """
workflow: result
params: {size: {type: int}}
tasks:
  make: {group: other, python: {call: "secrets:token_bytes", args: {nbytes: "{{ params.size }}"}}}
  use:
    after: [make]
    python: {call: "reprlib:repr", args: {x: "{{ tasks.make.output }}"}}
"""
READER = "workflow: reader\ntasks: {use: {reads: {NAME: in}, shell: test -s in/rows}}"


@pytest.fixture
def ground(tmp_path):
    (disk := tmp_path / "small").mkdir()
    if os.geteuid() or not mount("-t", "tmpfs", "-o", "size=30m", "tmpfs", str(disk)):
        pytest.skip("only root can mount a small file system")
    try:
        with site(tmp_path, "a", tls=True) as made:
            made.found()
            made.worker("small", "--token-file", made.token("worker"))
            made.worker("other", "--group", "other")
            yield made
    finally:
        subprocess.run(["umount", "--lazy", str(disk)], check=True)


def test_an_idle_dataset_gives_way_and_what_is_too_large_goes_elsewhere(ground, tmp_path):
    with ground.client(PATIENCE) as client:

        def attempts(text, **params):
            run = client.start(ground.write("flow.yaml", text), params).id
            client.wait(run, PATIENCE)
            return client.tasks(run)[-1].attempts

        def outcomes(text, **params):
            return [(each.worker, each.state) for each in attempts(text, **params)]

        (folder := tmp_path / "rows").mkdir()
        for name, size in (("shop", 12 * MB), ("archive", 40 * MB)):
            (folder / "rows").write_bytes(os.urandom(size))
            client.datasets.put(name, folder)
        (read,) = attempts(READER.replace("NAME", "shop"))
        assert (read.worker, read.state, read.transfers.fetched // MB) == ("small", "SUCCEEDED", 12)
        run = client.start(ground.write("flow.yaml", RESULT), {"size": 20 * MB}).id
        client.wait(run, PATIENCE)
        (made,), (used,) = (task.attempts for task in client.tasks(run))
        assert (used.worker, used.state) == ("small", "SUCCEEDED")
        assert (made.transfers.uploaded // MB, made.transfers.fetched // MB) == (20, 0)
        assert (used.transfers.uploaded // MB, used.transfers.fetched // MB) == (0, 20)
        assert min(made.transfers.upload_time, used.transfers.fetch_time) > 0
        too_large = READER.replace("NAME", "archive")
        (failed,) = attempts(too_large)
        assert "it needs 40 MB, and there is room for 27 MiB" in failed.error
        assert not any(worker.trouble for worker in client.workers())
        ground.worker("large")
        assert outcomes(too_large) == [("small", "CANCELLED"), ("large", "SUCCEEDED")]
