"""What a caller may not see shows in no list, count, cursor, reason or stream."""

from __future__ import annotations

from pathlib import Path

import msgspec

from grampus.api.rights.table import RULES, On
from grampus.domain.health.work_rules import SkippingSchedule, judge_schedules
from grampus.domain.run import AttemptState
from grampus.domain.workflow import Asset
from grampus.ids import run_id_of_key
from grampus.ledger.access.commands import RevokeRole
from grampus.ledger.alerts.commands import OpenNotification
from grampus.ledger.runs.reason_codes import Explanation, Reason
from tests.integration.api_node import Node, play, problem_of, shell
from tests.integration.api_team import (
    Stream,
    Team,
    add_user,
    begin_task,
    service,
    upgrade,
)
from tests.integration.notebooks.test_api_interpreters import answer_at, staff
from tests.unit.ledger.test_ledger_assets import workflow_of


def test_no_list_tells_of_another_team(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        root = await upgrade(node)
        etl, hr = await Team("etl").create(root), await Team("hr").create(root)
        await root.do("PUT", "/pools/db", {"places": 5})
        slack = {"kind": "slack", "fields": {"url": "https://chat.example/x"}}
        await root.do("PUT", "/connections/chat", slack)
        runs = {}
        for team in ("etl", "hr"):
            rule = {"on": ["failed"], "to": "chat", "workflows": f"{team}_*"}
            await root.do("POST", "/alerts/rules", rule)
            pooled = shell(
                f"{team}_pooled", schedule={"event": "hook/etl_main", "overlap": "queue"}
            )
            pooled["tasks"][0]["pool"] = {"pool": "db"}
            await root.apply(pooled)
            await node.finish(
                await node.begin(await root.start(f"{team}_main")), AttemptState.FAILED
            )
            runs[team] = await root.start(f"{team}_pooled")
            await node.begin(runs[team])
        await root.apply(msgspec.to_builtins(workflow_of("hr_dag", outlets=(Asset("hr_a", "a"),))))
        await root.do("POST", "/alerts/rules", {"on": ["late"], "run": "hr_main"})
        await root.apply(service("hr_api", {"type": "serve", "model": "etl_main", "alias": "prod"}))
        vera = await add_user(node, "vera", "viewer", "etl_*")
        assert (await vera.get("/alerts/notifications"))["waiting"] == [{"to": "chat", "count": 1}]
        await node.proposer.propose(OpenNotification(1, node.epoch, "chat"))
        (mixed,) = await root.list("/alerts/notifications", "id")
        problem_of(await vera.send("GET", f"/alerts/notifications/{mixed}"), 404, "not-found")

        paths = [
            route.path.removeprefix("/api/v1").replace("/api/v2", "/../v2")
            for route in node.app.routes
            if (rule := RULES.get(getattr(route, "operation_id", ""))) and rule.on is On.LIST
            and "{" not in route.path and "workbench" not in route.endpoint.__module__
        ]  # fmt: skip
        paths[paths.index("/lineage")] += f"?run={hr.run}"
        paths[paths.index("/logs:search")] += "?grep=x"
        for path in (*paths, "/pools/db", "/models/etl_main"):
            everything, seen = [(await by.send("GET", path)) for by in (root, vera)]
            assert seen.status_code == 200, path
            for secret in ("hr_", hr.run, hr.backfill, runs["hr"]):
                assert secret not in seen.text, path
            if path in OF_BOTH_TEAMS:
                assert "hr_" in everything.text, path
                assert "etl_" in seen.text, path
        assert OF_BOTH_TEAMS.issubset(paths)

        overview = await vera.get("/overview")
        assert (overview["running"]["count"], overview["waiting"]["count"]) == (1, 1)
        assert await vera.list("/attempts", "count") == [1]
        searchable = await vera.list("/runs", "id")
        for name in await vera.list("/services", "name"):
            searchable += await vera.list(f"/runs?workflow={name}", "id")
        assert (await vera.get("/logs:search?grep=x"))["runs"] == len(searchable)
        assert (await vera.get("/pools/db"))["used"] == 2
        assert (await vera.get("/runs/last"))["id"] == runs["etl"]
        assert (await vera.get("/backfills/last"))["id"] == etl.backfill
        for query in ("workflow=hr_main", f"backfill={hr.backfill}", "workflow=hr_main&param.a=1"):
            assert await vera.list(f"/runs?{query}") == []
        assert "hr_" not in (await vera.send("GET", "/runs?state=FAILED")).text
        assert "hr_" not in (await vera.send("GET", "/models/etl_hr_main")).text.replace(
            "etl_hr", ""
        )
        problem_of(await vera.send("GET", "/secrets/hr_main"), 404, "not-found")

        # A tag of one caller says nothing about the answer of another.
        tag = (await root.send("GET", "/runs")).headers["etag"]
        assert (await vera.send("GET", "/runs", headers={"If-None-Match": tag})).status_code == 200

    play(tmp_path, scenario)


OF_BOTH_TEAMS = {
    "/workflows", "/overview", "/runs", "/backfills", "/schedules", "/schedules:next", "/hooks",
    "/services", "/models", "/secrets", "/connections", "/alerts/rules", "/alerts/mutes",
    "/attempts", "/pools",
}  # fmt: skip


def test_lineage_tells_of_no_other_team(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        root, runs = await upgrade(node), {}
        for team in ("etl", "hr"):
            await root.apply(shell(f"{team}_main"))
            runs[team] = await root.start(f"{team}_main")
            task = await begin_task(node, runs[team])
            await task.add_model("etl_m", team.encode())
        await task.add_model("hr_m", b"hr")
        for name, model in ("hr_api", "etl_m"), ("etl_api", "hr_m"):
            await root.apply(service(name, {"type": "serve", "model": model, "version": 1}))
        await staff(node)
        for (run,) in await node.reads.query(lambda q: q.database.query("SELECT run FROM replica")):
            await answer_at(node, await node.begin(run))
        vera = await add_user(node, "vera", "viewer", "etl_*")
        for path in (
            "/models/etl_m/versions/1/lineage",
            "/models/etl_m/versions/2/lineage",
            "/services/etl_api/models",
            f"/lineage?run={runs['etl']}",
            f"/lineage?run={runs['hr']}",
        ):
            everything, seen = [str(await by.get(path)) for by in (root, vera)]
            assert ("hr_" in everything, "hr_" in seen) == (True, False), path

    play(tmp_path, scenario)


def test_pages_are_full_and_prefixes_and_keys_are_ones_own(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        root = await upgrade(node)
        for name in ("a_x", "etl_1", "etm_x", "nightly", "nightly_2", "z_x"):
            await root.apply(shell(name, schedule={"every": 3_600_000}))
        ids = {"etl_1": "abcdefgh2222", "z_x": "abcdefgh3333", "nightly": "bbbbbbbb2222"}
        for name, id in ids.items():
            await node.start(name, id=id)
        key = {"Idempotency-Key": "monday"}
        await root.do("POST", "/runs", {"workflow": "z_x"}, headers=key)
        olga = await add_user(node, "olga", "operator", "etl_*", "nightly")

        for path, field in (("/workflows", "name"), ("/schedules", "name"), ("/runs", "workflow")):
            first = await olga.get(f"{path}?limit=1")
            second = await olga.get(f"{path}?limit=1&cursor={first['next']}")
            names = [page["items"][0][field] for page in (first, second)]
            assert (sorted(names), second["next"]) == (["etl_1", "nightly"], None)
        problem_of(await root.send("GET", "/runs/abcd"), 409, "ambiguous-id")
        assert (await olga.get("/runs/abcd"))["id"] == ids["etl_1"]
        hidden, absent = [await olga.send("GET", f"/runs/abcdefgh{n}") for n in (3333, 4444)]
        assert hidden.text == absent.text.replace("4444", "3333")
        like = await olga.send("POST", "/runs", {"workflow": "etl_1", "like": ids["z_x"]})
        assert "z_x" not in problem_of(like, 404, "not-found")["detail"]

        made = [
            await by.do("POST", "/runs", {"workflow": "etl_1"}, headers=key) for by in (olga, root)
        ]
        assert [each["created"] for each in made] == [True, False]
        again = await root.do("POST", "/runs", {"workflow": "z_x"}, headers=key)
        assert again == {"id": run_id_of_key("monday"), "created": False}

        items = [
            {"workflow": "z_x"},
            {"workflow": "etl_1"},
            {"workflow": "etl_1", "id": ids["z_x"]},
        ]
        batch = await olga.do("POST", "/runs:batch", {"items": items})
        assert [e["problem"] and e["problem"]["status"] for e in batch["items"]] == [404, None, 409]

    play(tmp_path, scenario)


def test_reasons_name_only_visible_runs(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        root = await upgrade(node)
        await root.apply(shell("etl_a"))
        await root.apply(shell("hr_a"))
        own, other = await root.start("etl_a"), await root.start("hr_a")
        names = (f"{other}/salaries[3]", f"{own}/one")
        reasons = (
            Reason(code="no-free-slot", text=f"2 of 2 busy with {', '.join(names)}", names=names),
            Reason(
                code="deadlock", text=f"run {other} of hr_a waits for {own}", names=(other, own)
            ),
        )

        async def explain(run: str, task: str | None) -> Explanation:
            return Explanation(
                run=own, workflow="etl_a", state="RUNNING", reasons=reasons, tasks=(), tasks_left=0
            )

        object.__setattr__(node.app.state.shared.backend, "explain", explain)
        vera = await add_user(node, "vera", "viewer", "etl_*")
        slots, deadlock = (await vera.get(f"/runs/{own}/explain"))["reasons"]
        assert slots["text"] == f"2 of 2 busy with a run that you can't see, {own}/one"
        assert (slots["names"], deadlock["names"]) == ([f"{own}/one"], [own])
        assert "hr_a" not in deadlock["text"]
        assert other in str(await root.get(f"/runs/{own}/explain"))

    play(tmp_path, scenario)


def test_keys_of_grampus_are_left_out_of_pages_watches_and_transactions(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        root = await upgrade(node)
        anna = await add_user(node, "anna", "author", "etl_*")
        vera = await add_user(node, "vera", "viewer", "etl_*")
        async with Stream(anna, "GET", "/api/v1/kv?watch=true") as watch:
            for key in ("/a", "/grampus/people/bob/1", "/grampus/sessions/1", "/grampus/x", "/z"):
                await root.do("PUT", f"/kv/{key}", b"1")
            assert b"/grampus" not in await watch.read_until(b'"/z"')
        page = await anna.get("/kv?limit=2")
        assert ([each["key"] for each in page["items"]], page["next"]) == (["/a", "/z"], None)
        await anna.do("PUT", "/kv//grampus/people/anna/1", b"1")
        assert await anna.list("/kv?prefix=/grampus/", "key") == ["/grampus/people/anna/1"]
        for method, path, body in (
            ("GET", "/kv//grampus/x", None),
            ("GET", "/kv/%2Fgrampus%2Fservices%2Fhr_web%2F1", None),
            ("PUT", "/kv//grampus/people/bob/1", b"2"),
            ("PUT", "/kv//servers/n9", b"2"),
            ("DELETE", "/kv//grampus/x", None),
            ("POST", "/kv:txn", {"then": [{"get": {"prefix": ""}}]}),
            ("POST", "/kv:txn", {"else": [{"delete": {"prefix": "/gr"}}]}),
            ("POST", "/kv:txn", {"compare": [{"key": "/grampus/x", "version": 1}]}),
        ):
            problem_of(await anna.send(method, path, body), 403, "forbidden")
        assert await vera.list("/kv?prefix=/grampus/services/") == []
        problem_of(await vera.send("GET", "/kv//grampus/services/etl_web/1"), 404, "not-found")

    play(tmp_path, scenario)


def test_ending_a_session_needs_the_right_to_delete_its_keys(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        root = await upgrade(node)
        anna = await add_user(node, "anna", "author", "etl_*")
        for key, status in {
            "/workers/default/w9": 403,
            "/grampus/people/bob/1": 403,
            "/grampus/people/anna/1": 204,
            "/app/where": 204,
        }.items():
            id = (await root.do("POST", "/sessions", {"name": "s"}))["session"]
            await root.do("PUT", f"/kv/{key}?session={id}", b"1")
            await root.do("POST", f"/locks/l{id}?session={id}")
            assert (await anna.send("DELETE", f"/sessions/{id}")).status_code == status
            assert (await root.send("GET", f"/kv/{key}")).is_success == (status == 403)

    play(tmp_path, scenario)


def test_sessions_name_their_users_and_hide_keys_of_others(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        root = await upgrade(node)
        anna = await add_user(node, "anna", "author", "etl_*")
        id = (await root.do("POST", "/sessions", {"name": "s"}))["session"]
        await anna.do("POST", "/sessions", {"name": "hers"})
        await root.do("PUT", f"/kv//grampus/people/bob/1?session={id}", b"1")
        token = (await root.do("POST", f"/locks/job?session={id}&wait=20000"))["token"]
        page = await anna.do("GET", "/sessions?limit=1")
        assert [each["keys"] for each in page["items"]] == [[f"/locks/job/{id:016x}"]]
        assert await anna.list(f"/sessions?cursor={page['next']}", "user") == ["anna"]
        asked = {"name": "job", "token": token}
        problem_of(await anna.send("POST", "/locks:break", asked), 403, "forbidden")
        place = f"/locks/job/{id:016x}"
        for method, path, body in (
            ("DELETE", f"/kv/{place}", None),
            ("PUT", f"/kv/{place}", b"1"),
            ("DELETE", f"/locks/job?session={id}", None),
            ("POST", "/kv:txn", {"then": [{"put": {"key": place, "value": ""}}]}),
            ("POST", "/kv:txn", {"else": [{"delete": {"prefix": "/lo"}}]}),
        ):
            problem_of(await anna.send(method, path, body), 403, "forbidden")
        await anna.do("PUT", "/kv//locks/job", b"1")
        await anna.do("POST", "/kv:txn", {"then": [{"get": {"key": place}}]})
        for _ in range(2):
            assert (await root.send("POST", "/locks:break", asked)).is_success
        assert "broke" in (await root.send("POST", f"/locks/job?session={id}")).json()["detail"]

    play(tmp_path, scenario)


def test_only_the_user_of_a_session_frees_its_lock_at_once(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        root = await upgrade(node)
        anna = await add_user(node, "anna", "author", "etl_*")
        bob = await add_user(node, "bob", "author", "etl_*")
        for path in ("/sessions/{}", "/locks/job?session={}"):
            for holder, other in ((anna, bob), (anna, root), (root, anna)):
                id = (await holder.do("POST", "/sessions", {"name": "s"}))["session"]
                await holder.do("POST", f"/locks/job?session={id}&wait=20000")
                assert (await other.send("DELETE", path.format(id))).status_code == 204
                await other.send("DELETE", path.format(id))
                assert (await root.get("/locks/job"))["holder"]["session"]["revoked"]
                await holder.send("DELETE", path.format(id))
                assert await root.list("/locks") == []
        id = (await anna.do("POST", "/sessions", {"name": "without a lock"}))["session"]
        await bob.send("DELETE", f"/sessions/{id}")
        assert id not in await root.list("/sessions", "id")

    play(tmp_path, scenario)


def test_a_stream_ends_with_the_right(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        root = await upgrade(node)
        vera = await add_user(node, "vera", "viewer", "etl_*", "ho*")
        problem_of(await vera.send("GET", "/topics/hook?name=hr_main"), 403, "forbidden")
        async with Stream(vera, "GET", "/api/v1/topics/etl_orders") as events:
            await root.do("POST", "/topics/etl_orders", {"n": "first"})
            await events.read_until(b"first")
            await node.proposer.propose(RevokeRole(1, "vera", None, "etl_*"))
            await root.do("POST", "/topics/etl_orders", {"n": "second"})
            assert b"second" not in await events.read_until(None)

    play(tmp_path, scenario)


def test_the_usage_of_a_quota_names_only_visible_workflows(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        root = await upgrade(node)
        for pattern in ("ml_*", "hr_*"):
            await root.do("PUT", f"/quotas/{pattern}", {"slots": 2})
        train = shell("ml_train", "a", "b", "c")
        train["tasks"][0] |= {"slots": 2}
        for definition in (train, shell("ml_other"), shell("hr_main")):
            await root.apply(definition)
        await node.begin(await root.start("ml_train"))
        await root.start("ml_other")
        await node.begin(await root.start("hr_main"))
        assert (await root.get("/quotas?usage=true"))["usage"] == {
            "ml_*": {"slots": 2, "gpus": 0, "waiting": {"ml_train": 2, "ml_other": 1}},
            "hr_*": {"slots": 1, "gpus": 0, "waiting": {}},
        }
        vera = await add_user(node, "vera", "viewer", "ml_train")
        assert (await vera.get("/quotas?usage=true"))["usage"] == {
            "ml_*": {"slots": 2, "gpus": 0, "waiting": {"ml_train": 2}}
        }

    play(tmp_path, scenario)


def test_conditions_name_only_visible_workflows(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        await upgrade(node)
        skipping = [SkippingSchedule(name, 3, "overlap", 1) for name in ("hr_pay", "ml_train")]
        object.__setattr__(
            node.app.state.shared.backend, "conditions", lambda: list(judge_schedules(skipping))
        )
        vera = await add_user(node, "vera", "viewer", "ml_*")
        for path in ("/health", "/cluster", "/overview"):
            [condition] = (await vera.get(path))["conditions"]
            assert condition["subject"] == "ml_train"
        assert (await node.client.get("/readyz")).json()["alarms"] == []

    play(tmp_path, scenario)
