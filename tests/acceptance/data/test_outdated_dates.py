"""The guide to outdated dates on a real node: its commands print what it shows."""

import json
import re
import shlex
from pathlib import Path

import pytest

from grampus.errors import InvalidInput
from tests.support.processes.node import Ground
from tests.support.waiting import until

pytestmark = pytest.mark.usefixtures("eager_forks")
PAGE = (Path(__file__).parents[3] / "docs/scheduling/outdated.md").read_text()
RENAMED = """
from grampus import shell, wait, workflow

@workflow
def source(code: int = 0):
    shell("exit {{ params.code }}")

@workflow(renamed_from="balance")
def sums():
    wait(after="source", period="2026-01-02")
"""


def as_pattern(shown):
    lines = (re.escape(" ".join(line.split())).replace("…", ".*") for line in shown.splitlines())
    return re.compile(".*".join(lines), re.DOTALL)


def get(client, path, **query):
    return json.loads(client._transport.request("GET", f"/api/v1{path}", query=query).content)


def test_the_guide_repairs_a_running_balance(tmp_path):
    ground = Ground(tmp_path / "ground")
    file = tmp_path / "project" / "balance.yaml"
    file.parent.mkdir()
    (file.parent / "grampus.yaml").write_text("project: guide\nformat: 3\nworkflows: [.]\n")
    file.write_text(re.search(r"```yaml\n(# balance.yaml.*?)```", PAGE, re.DOTALL)[1])

    def run(command):
        done = ground.cli(*shlex.split(command.replace(file.name, str(file)))[1:])
        assert done.returncode == 0, done
        return " ".join((done.stdout + done.stderr).split())

    with ground.up(slots=2), ground.client() as client:
        for kind, block in re.findall(r"```(sh|console)\n(.*?)```", PAGE, re.DOTALL):
            for step in block.splitlines() if kind == "sh" else block.split("$ ")[1:]:
                command, _, shown = step.partition("\n")
                assert as_pattern(shown).search(said := run(command)), said
        assert len(list(client.runs(workflow="mail"))) == 4 + 3

        client.wait(client.start("balance", tick="2026-01-03").id, timeout=120)
        assert {each.name: each.outdated for each in client.workflows()} == {
            "balance": 1,
            "mail": 2,
        }
        assert "still outdated" in run("grampus backfill show last --watch")
        assert "ACTIVE, 2 outdated" in run("grampus schedule list")
        assert get(client, "/overview")["outdated"] == {"balance": 1, "mail": 2}
        days = get(client, "/schedules/mail/calendar", year=2026)["days"][:4]
        assert [(day["succeeded"], day["outdated"]) for day in days] == [(1, 0)] * 2 + [(1, 1)] * 2
        grid = get(client, "/workflows/balance/grid")
        assert list(grid["outdated"].values()) == [
            "used balance of 2026-01-03 02:00, which ran again"
        ]
        with pytest.raises(InvalidInput, match="can't be combined"):
            client.backfills.preview("mail", only="outdated", reverse=True)
        assert "marked 2 dates as current" in run(
            "grampus backfill start mail --only outdated --accept"
        )
        assert [each.outdated for each in client.workflows()] == [1, 0]
        assert "mail from 2026-01-03" in run("grampus audit list")

        # The same node checks a rename, a period and a failure.
        (python := tmp_path / "flows.py").write_text(RENAMED)
        assert "takes over from balance: 4 dates" in run(f"grampus workflow apply {python}")
        waiting = client.start("sums")
        until(lambda: "has no run" in client.task(waiting, "wait").reason)
        client.wait(client.start("source", {"code": 1}, tick="2026-01-02"), timeout=120)
        assert "ACTIVE, failing" in run("grampus workflow list")
        metrics = client._transport.request("GET", "/metrics").content
        assert b'grampus_workflow_failing{workflow="source"} 1' in metrics
        run("grampus backfill start source --from 2026-01-02 --to 2026-01-02 --accept")
        assert client.wait(waiting, timeout=120).state == "SUCCEEDED"
        assert "failing" not in run("grampus workflow list")

        # Once it has a schedule, its accepted day is a tick that is done.
        python.write_text(RENAMED.replace("@workflow\n", '@workflow(schedule="0 2 * * *")\n'))
        run(f"grampus workflow apply {python}")
        said = run("grampus backfill start source --from 2026-01-02 --to 2026-01-03 --wait")
        assert "1 run to start" in said
        assert len(list(client.runs(workflow="source"))) == 2
