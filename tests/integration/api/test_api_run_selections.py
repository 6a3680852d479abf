"""Runs are cancelled and deleted by filters, in steps, and with the caller's rights."""

from dataclasses import replace

from grampus.api.routes.runs import batch, selections
from grampus.api.routes.workflows import workflows
from grampus.domain.access.roles import Grant, Role
from grampus.ledger.access.commands import GrantRole
from grampus.ledger.runs.commands import CancelRun, DeleteRun
from tests.integration.api_node import play, problem_of, shell
from tests.integration.api_team import add_user, upgrade


def record_sizes(node, before=None):
    """Returns a list that gets the number of commands in each proposal."""
    shared, sizes = node.app.state.shared, []

    async def propose(*commands):
        sizes.append(len(commands))
        if before is not None:
            await shared.backend.propose(before)
        return await shared.backend.propose(*commands)

    node.app.state.shared = replace(shared, backend=replace(shared.backend, propose=propose))
    return sizes


def test_a_flood_is_started_paused_and_cancelled_in_steps(tmp_path, monkeypatch):
    monkeypatch.setattr(batch, "RUNS_PER_SLICE", 4)
    monkeypatch.setattr(workflows, "PAUSED_PER_STEP", 3)
    monkeypatch.setattr(selections, "RUNS_PER_PAGE", 5)
    monkeypatch.setattr(selections, "RUNS_PER_SLICE", 2)

    async def scenario(node):
        root = await upgrade(node)
        await root.apply(shell("w"))
        sizes = record_sizes(node)
        await root.do("POST", "/runs:batch", {"items": [{"workflow": "w"}] * 7})
        assert sizes == [4, 3]
        await root.do("POST", "/workflows/w/pause")
        assert await root.list("/runs", "state") == ["PAUSED"] * 7
        refusal = problem_of(await root.send("DELETE", "/workflows/w"), 409, "conflict")
        assert "grampus run cancel --workflow w" in refusal["detail"]

        counted = await root.do("POST", "/runs:cancel?workflow=w&dry_run=true")
        assert (counted["count"], counted["next"]) == (7, None)
        await root.start("w")
        sizes.clear()
        page = await root.do("POST", f"/runs:cancel?workflow=w&cursor={counted['first']}")
        assert (page["count"], sizes) == (5, [2, 2, 1])
        page = await root.do("POST", f"/runs:cancel?workflow=w&cursor={page['next']}")
        assert (page["count"], page["next"]) == (2, None)
        assert await root.list("/runs", "state") == ["QUEUED"] + ["CANCELLED"] * 7

    play(tmp_path, scenario)


def test_only_the_runs_that_the_caller_may_change_are_selected(tmp_path):
    async def scenario(node):
        root = await upgrade(node)
        for name in ("etl_a", "hr_a"):
            await root.apply(shell(name))
            await root.start(name)
        olga = await add_user(node, "olga", "operator", "etl_*")
        await node.proposer.propose(GrantRole(1, "olga", Grant(Role.VIEWER, "*")))
        await node.proposer.propose(GrantRole(1, "olga", Grant(Role.AUTHOR, "own_*")))
        problem_of(await olga.send("POST", "/runs:cancel?workflow=hr_a"), 403, "forbidden")
        for path in ("cancel", "delete?current=true", "cancel?state=FAILED", "delete?state=QUEUED"):
            assert "invalid-input" in (await root.send("POST", f"/runs:{path}")).text
        done = await olga.do("POST", "/runs:cancel?state=RUNNING&state=FAILED")
        assert (done["count"], done["workflows"]) == (1, ["etl_a"])
        everything = "/runs:delete?since=2000-01-01T00:00:00Z"
        assert (await olga.do("POST", everything))["count"] == 0
        assert (await root.do("POST", everything))["count"] == 1
        assert await root.list("/runs", "workflow") == ["hr_a"]

    play(tmp_path, scenario)


def test_a_run_that_the_ledger_refuses_is_skipped_and_named(tmp_path):
    async def scenario(node):
        root = await upgrade(node)
        await root.apply(shell("w"))
        runs = [await root.start("w") for _ in range(2)]
        await node.proposer.propose(*(CancelRun(1, run, "ann") for run in runs))
        record_sizes(node, before=DeleteRun(2, runs[0]))
        done = await root.do("POST", "/runs:delete?workflow=w")
        assert (done["count"], done["skipped"]) == (1, 1)
        assert runs[0] in done["reason"]

    play(tmp_path, scenario)
