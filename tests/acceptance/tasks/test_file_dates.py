"""Tools that compare times notice each edit and rollback, and nothing else."""

import json
import time

from tests.acceptance.data.test_datasets import printed, succeed, warnings_of
from tests.support.processes.node import Ground
from tests.support.samples.dataset_folders import write

COPY = 'cp -uv rates sub/fixed "$TMPDIR" | cut -d"\'" -f2'
TASKS = {
    "copy": {"shell": COPY},
    "dates": {"shell": "stat -c %.3Y sub/fixed"},
    "cached": {"shell": "cat rates", "cache": True},
}


def test_every_way_to_publish_dates_only_what_it_changes(tmp_path):
    ground, project = Ground(tmp_path), tmp_path / "shop"
    flow = {"workflow": "w", "include": ["rates", "sub"], "tasks": TASKS}
    files = {
        "grampus.yaml": b"project: shop\nformat: 3\nworkflows: [.]\n",
        "w.yaml": json.dumps(flow).encode(),
    }
    write(project, files | {"rates": b"19", "sub/fixed": b""})
    with ground.up(), ground.client(60) as client:
        dates = set()

        def copied_by(run):
            assert warnings_of(client, run) == []
            dates.update(printed(client, run, "dates").split())
            return printed(client, run, "copy").split()

        def copied_after(*command):
            done = ground.cli(*map(str, command))
            assert done.returncode == 0, done.stderr
            return copied_by(succeed(client, "w"))

        began = time.time()
        assert copied_after("deploy", project) == ["rates", "sub/fixed"]
        assert copied_after("deploy", project) == []
        # With so many changes, the dates reach the worker as a blob.
        write(project, {"rates": b"21"} | {f"sub/{n}": b"" for n in range(80)})
        assert copied_after("deploy", project) == ["rates"]
        assert copied_after("deploy", project, "--rollback") == ["rates"]
        assert "cached from" in client.task(next(client.runs("w")).id, "cached").reason
        assert copied_after("workflow", "rollback", "w", "--to", "2") == ["rates"]
        for rate, path in ((b"22", project), (b"23", project / "w.yaml")):
            write(project, {"rates": rate})
            assert copied_after("workflow", "apply", path) == ["rates"]
        for rate, copied in ((b"24", ["rates"]), (b"24", []), (b"23", ["rates"])):
            write(project, {"rates": rate})
            assert copied_by(client.start(project / "w.yaml", wait=True, trial=True)) == copied
        (date,) = dates
        assert began < float(date) < time.time()
