"""Large writes are cheap, or come in slices between which other requests get their turn."""

import asyncio
from dataclasses import replace

import pytest

from grampus.api.routes.runs import batch
from grampus.domain.definition.origin import Checkout
from grampus.domain.workflow import Shell, Task, Workflow
from grampus.errors import NoQuorum, Overloaded
from grampus.ledger import versions
from grampus.ledger.commands import RaiseVersion, encode_command
from grampus.ledger.deployments.commands import Deployment, deploy_commands
from grampus.ledger.ledger import Ledger
from grampus.ledger.runs import graph_cache
from grampus.ledger.runs.commands import ApplyWorkflow, pack_definition
from grampus.scheduler import driver
from grampus.scheduler.core.inputs import SecretsLocked
from grampus.scheduler.core.scheduler import Scheduler
from tests.integration.api_node import play, shell
from tests.support.worlds import leadership_ground


def do(ledger, *commands):
    return ledger.apply(ledger.applied_index + 1, 1, list(map(encode_command, commands)))[0]


def publishing(name, script="true"):
    content = Workflow(name, (Task("t", Shell(script)),)).content()
    return ApplyWorkflow(1, name, pack_definition(content))


def test_a_deployment_analyzes_no_graph_and_a_plan_leaves_no_definition_behind(monkeypatch):
    monkeypatch.setattr(graph_cache, "Graph", None)
    do(ledger := Ledger(None), RaiseVersion(1, versions.newest()))
    for script, dry_run, version in ("a", False, 1), ("b", False, 2), ("c", True, 3):
        members = [publishing("w", script)]
        asked = Deployment(
            source="s",
            checkout=Checkout(),
            members=members,
            files=["f"],
            patterns=("*",),
            is_whole=not dry_run,
        )
        (outcome,) = do(ledger, *deploy_commands(1, "id", asked, dry_run=dry_run))
        assert outcome["members"][0]["version"] == version
    assert ledger._graphs.definition(ledger.database, "w", 3) is None
    assert ledger._graphs.definition(ledger.database, "w", 1).tasks[0].action == Shell("a")
    ledger.database.execute("DELETE FROM workflow_version WHERE version = 1")
    ledger._graphs.drop("w", 1)
    assert ledger._graphs.definition(ledger.database, "w", 1) is None


@pytest.mark.parametrize(
    ("failing", "error", "kind", "started"),
    [(1, Overloaded, "overloaded", 0), (2, Overloaded, "", 5), (2, NoQuorum, "unknown-outcome", 2)],
)
def test_a_batch_of_runs_is_admitted_once_and_proposed_in_slices(
    tmp_path, monkeypatch, failing, error, kind, started
):
    monkeypatch.setattr(batch, "TASKS_PER_SLICE", 4)
    sizes, items = (
        [],
        [{"workflow": name, "id": "abcdef"[n] * 12} for n, name in enumerate("wxwwww")],
    )

    async def scenario(node):
        await node.apply(shell("w", "a", "b"))
        shared = node.app.state.shared

        async def propose(*commands):
            sizes.append(len(commands))
            if len(sizes) == failing:
                raise error("not now")
            return await shared.backend.propose(*commands)

        node.app.state.shared = replace(shared, backend=replace(shared.backend, propose=propose))
        first = await node.client.post("/api/v1/runs:batch", json={"items": items})
        assert first.is_success != bool(kind)
        assert kind in first.text
        again = (await node.client.post("/api/v1/runs:batch", json={"items": items})).json()
        assert again["items"].pop(1)["problem"]
        assert [each["created"] for each in again["items"]] == [n >= started for n in range(5)]
        assert sizes[-3:] == [2, 2, 1]

    play(tmp_path, scenario)


def test_the_scheduler_takes_a_backlog_in_slices_and_decides_once(tmp_path, monkeypatch):
    monkeypatch.setattr(driver, "MAX_INPUTS_PER_TURN", 2)
    seen, take, place = [], Scheduler.take, Scheduler._place_tasks

    def taking(self, now, inputs, uptime):
        seen.append(len(inputs))
        asyncio.get_running_loop().call_soon(seen.append, "turn")
        take(self, now, inputs, uptime)

    async def scenario(stage):
        stage.prepare(*leadership_ground.wide(9))
        stage.replica.lead()
        await stage.connect()
        await stage.until_done()
        monkeypatch.setattr(Scheduler, "take", taking)
        monkeypatch.setattr(Scheduler, "_place_tasks", lambda *a: seen.append("place") or place(*a))
        stage.happened(*[SecretsLocked(False)] * 6)
        await leadership_ground.until(lambda: "place" in seen)
        assert seen[:5] == [2, "turn", 2, "turn", 2]

    leadership_ground.play(tmp_path, scenario)
