"""The run of a notebook in somebody's home is private, and such a notebook isn't published."""

from __future__ import annotations

import re

import pytest

from grampus.api.rights.table import RULES, On
from grampus.ids import content_hash
from grampus.ledger.notes.rights_queries import list_published_in_homes
from tests.integration.access.test_api_owners import running, save, try_out
from tests.integration.api_node import Node, play, problem_of, shell
from tests.integration.api_team import Member, add_user, begin_task, upgrade

PATH, FILES = "home/anna/salaries.ipynb", b"anna's files"
BUNDLE, URL = content_hash(FILES), "postgresql://anna:hunter22@db/x"
PARAMS = [
    {"name": "who", "type": "str", "default": ""},
    {"name": "db", "type": "str", "default": ""},
]


async def run_privately(by: Member) -> str:
    await save(by, PATH)
    await by.do("PUT", f"/bundles/{BUNDLE}", FILES)
    definition = running(PATH, pool={"pool": "db"}) | {"params": PARAMS, "bundle": BUNDLE}
    body = {"definition": definition, "params": {"who": "the boss", "db": URL}}
    return (await by.do("POST", "/runs:trial", body))["id"]


def routes(node: Node, on: On):
    for route in node.app.routes:
        if (rule := RULES.get(getattr(route, "operation_id", ""))) and rule.on is on:
            yield min(route.methods), route.path_format.removeprefix("/api/v1")


def fill(path: str, **values: str) -> str:
    return re.sub(r"{(\w+)}", lambda found: values.get(found[1], "1"), path)


@pytest.mark.parametrize("is_before_users", [False, True])
def test_others_find_no_trace_of_a_private_run(tmp_path, is_before_users):
    async def scenario(node: Node) -> None:
        root = await upgrade(node)
        await root.do("PUT", "/pools/db", {"places": 5})
        await root.apply(shell("etl_x") | {"params": PARAMS, "overlap": "allow"})
        run = await run_privately(root) if is_before_users else ""
        anna = await add_user(node, "anna", "author", "*")
        run = run or await run_privately(anna)
        own_task = await begin_task(node, run)
        others = [
            await add_user(node, "vera", "viewer", "*"),
            await add_user(node, "ann", "author", "*"),
            await begin_task(node, await root.start("etl_x")),
        ]
        version = (await anna.get(f"/runs/{run}"))["version"]
        lists = [path for _, path in routes(node, On.LIST) if "{" not in path and "api" not in path]
        lists += ["/runs?workflow=etl_x", "/runs?state=RUNNING", "/logs:search?grep=x", "/pools/db"]
        lists += ["/runs?workflow=etl_x&param.who=the boss", "/workflows/etl_x/grid?by=tick"]
        for method, path in routes(node, On.WORKFLOW):
            if method == "GET":
                lists += [
                    fill(path, name="etl_x") + query
                    for query in ("", f"?version={version}", f"?to={version}", f"?from={version}")
                ]

        async def traces(by: Member) -> set[str]:
            texts = {path: (await by.send("GET", path)).text for path in lists}
            secrets = run, "salaries", "the boss", BUNDLE
            return {path for path, text in texts.items() if any(s in text for s in secrets)}

        assert await traces(anna) == await traces(root) > {"/runs", "/overview", "/attempts"}
        assert (await own_task.get(f"/runs/{run}"))["id"] == run
        for other in others:
            assert await traces(other) == set()
            for method, path in routes(node, On.RUN):
                answer = await other.send(method, fill(path, id=run, task="one"), {})
                assert answer.status_code == 404, path
            assert (await other.get("/runs/last"))["id"] != run
            assert (await other.get("/logs:search?grep=x"))["runs"] == 1

        ann, start = others[1], {"workflow": "etl_x"}
        for path, body in (
            ("/runs", start | {"like": run}),
            ("/runs", start | {"version": version}),
            ("/runs", start | {"params": {"db": URL.replace("hunter22", "***")}}),
            ("/runs:trial", {"definition": shell("etl_x"), "like": run}),
            ("/runs:trial", {"definition": shell("etl_y", bundle=BUNDLE)}),
            ("/workflows/etl_x/rollback", {"version": version}),
        ):
            answer = await ann.send("POST", path, body)
            assert (answer.is_client_error, "salaries" in answer.text) == (True, False), body
        await anna.do("POST", f"/runs/{run}/cancel")

    play(tmp_path, scenario)


def test_a_token_that_does_not_open_a_home_does_not_see_its_runs(tmp_path):
    async def scenario(node: Node) -> None:
        root = await upgrade(node)
        anna = await add_user(node, "anna", "author", "*")
        await try_out(anna, running(PATH))
        shared = await try_out(anna, running("shared/home/a.ipynb"))
        token = await root.do("POST", "/tokens", {"name": "ci", "user": "anna", "pattern": "etl_*"})
        assert await Member(node, token["token"]).list("/runs", "id") == [shared]

    play(tmp_path, scenario)


def test_a_private_notebook_has_to_move_before_it_is_published(tmp_path):
    async def scenario(node: Node) -> None:
        root = await upgrade(node)
        await save(root, PATH)
        await root.apply(running(PATH))
        assert await node.reads.query(list_published_in_homes, None) is None
        anna, ben = [await add_user(node, name, "author", "*") for name in ("anna", "ben")]
        assert await node.reads.query(list_published_in_homes, None) == ["etl_x"]
        await ben.get(f"/runs/{await ben.start('etl_x')}")

        definition = {"definition": running(PATH) | {"name": "etl_y"}}
        for path, body in (
            ("/workflows", definition),
            ("/workflows/etl_x/rollback", {"version": 1}),
            ("/workbench/schedules", {"path": PATH, "cron": "0 6 * * *"}),
            ("/runs:trial", {"definition": shell("a"), "callees": [running(PATH)]}),
        ):
            for by in (anna, root):
                refusal = problem_of(await by.send("POST", path, body), 409, "conflict")["detail"]
                assert refusal.endswith(f"notebook move {PATH} shared/salaries.ipynb")
        refusal = problem_of(await ben.send("POST", "/workflows", definition), 403, "forbidden")
        assert "Ask anna or an admin to move it" in refusal["detail"]
        await anna.apply(running("shared/salaries.ipynb"))
        assert await node.reads.query(list_published_in_homes, ["etl_x"]) == []

    play(tmp_path, scenario)
