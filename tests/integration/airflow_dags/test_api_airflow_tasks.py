"""An Airflow task reaches only the variables and runs within its scope."""

import asyncio
from datetime import datetime, timedelta

import msgspec

from grampus.domain.airflow import requests as r
from grampus.domain.airflow.facts import DagFacts, ParamFacts, TaskFacts, Timetable
from grampus.domain.airflow.tasks import airflow_task
from grampus.domain.workflow import Airflow, Workflow
from grampus.ledger.airflow.queries import read_position
from grampus.sdk.deploying.airflow.params import params_of
from tests.integration.api_node import play, shell
from tests.integration.api_team import add_user, begin_task, upgrade
from tests.unit.ledger.test_ledger_dag_rules import DAILY, workflow_of


def dag(name):
    task = airflow_task("one", Airflow("dag.py", name, "one"))
    return msgspec.to_builtins(Workflow(name, (task,), on_failure="continue"))


def test_a_task_stays_within_its_scope(tmp_path):
    async def scenario(node):
        root = await upgrade(node)
        ada = await add_user(node, "ada", "author", "etl_*")
        for definition in (dag("etl_a"), dag("etl_b"), shell("etl_plain")):
            await ada.apply(definition)
        await root.apply(dag("hr_pay"))
        for name, pattern in (("a/b.c", "*"), ("a/b.c", "etl_*"), ("pay", "hr_*"), ("all", "*")):
            await root.do("PUT", f"/variables/{name}?workflows={pattern}", {"value": pattern})
        await root.do("PUT", "/secrets/plain?workflows=*", {"value": "not for Airflow"})
        task = await begin_task(node, await ada.start("etl_a"))
        plain = await begin_task(node, await ada.start("etl_plain"))

        async def ask(request, by=task):
            response = await by.send("POST", "/airflow", msgspec.json.encode(request))
            return response.json() if response.is_success else response.status_code

        assert await ask(r.ReadItem("variable", "a/b.c")) == {"value": "etl_*", "secrets": []}
        for item in (("variable", "pay"), ("variable", "plain"), ("connection", "all")):
            assert await ask(r.ReadItem(*item)) is None
        for name, pattern in (("db", "etl_*"), ("both", "etl_a"), ("hr", "hr_*")):
            body = {"kind": "sql", "fields": {"url": "postgresql://me:a%2Flong-word@host/shop"}}
            await root.do("PUT", f"/connections/{name}?workflows={pattern}", body)
        slack = {"kind": "slack", "fields": {"url": "https://chat.invalid/secret"}}
        await root.do("PUT", "/connections/chat?workflows=*", slack)
        await root.do(
            "PUT", "/variables/both?kind=connection&workflows=*", {"value": "ftp://files"}
        )
        found = await ask(r.ReadItem("connection", "db"))
        assert '"password": "a/long-word"' in found["value"]
        assert "a/long-word" in found["secrets"]
        assert '"ftp"' in (await ask(r.ReadItem("connection", "both")))["value"]
        for item in (("connection", "hr"), ("connection", "chat"), ("variable", "db")):
            assert await ask(r.ReadItem(*item)) is None
        for other in (plain, ada, root):
            assert await ask(r.ReadItem("variable", "all"), other) == 409
        assert await ask(r.SetVariable("all", "mine")) == 403
        assert await ask(r.SetVariable("mark", "7")) is None
        assert await ada.get("/variables/mark?workflows=etl_*") == {"value": "7"}
        assert "pay" not in await ada.list("/variables")
        hidden = await root.start("hr_pay")
        assert await ask(r.ReadStates(hidden)) == await ask(r.ReadXComs(hidden, "one")) == 409
        assert await ask(r.FindRuns("hr_pay")) == await ask(r.StartRun("hr_pay", {}, "k")) == 403
        assert [each["id"] for each in await ask(r.FindDags())] == ["etl_a", "etl_b"]
        assert await ask(r.FindDags("hr_pay")) == []

        start = r.StartRun("etl_b", {}, "k", 5000)
        first = await ask(start)
        assert await ask(start) == first == {"run": first["run"], "is_new": True}
        later = await begin_task(node, await ada.start("etl_a"))
        assert await ask(start, later) == first | {"is_new": False}
        assert [run["id"] for run in await ask(r.FindRuns("etl_b", at=5000))] == [first["run"]]
        assert await ask(r.FindRuns("etl_b", at=4000)) == []

    play(tmp_path, scenario)


def deployed(timetable=None):
    return msgspec.to_builtins(workflow_of(timetable, airflow=3, catchup=True))


def test_every_way_to_start_refuses_a_repeated_run_id(tmp_path):
    async def scenario(node):
        root = await upgrade(node)
        await root.apply(deployed())
        await root.apply(dag("caller"))
        body = {"workflow": "w", "params": {"run_id": "x", "conf": {"n": 1}}}
        both = await asyncio.gather(*(root.send("POST", "/runs", body) for _ in "ab"))
        won, lost = sorted(both, key=lambda response: response.status_code)
        first = won.json()["id"]
        assert (lost.status_code, f"run retry {first}" in lost.text) == (409, True)
        fresh = {"workflow": "w", "params": {"run_id": "y"}}
        batch = await root.do("POST", "/runs:batch", {"items": [body, fresh, fresh]})
        assert [each["problem"] is None for each in batch["items"]] == [False, True, False]
        await root.do("POST", "/runs", {"workflow": "w", "like": first})
        assert (await root.send("POST", "/runs", fresh | {"like": first})).status_code == 409
        for params in ({"run_id": "scheduled__1"}, {"logical_date": "soon"}):
            refused = await root.send("POST", "/runs", {"workflow": "w", "params": params})
            assert refused.status_code == 422

        task = await begin_task(node, await root.start("caller"))

        async def trigger(key, resets):
            request = r.StartRun("w", {"run_id": "x", "conf": {"n": 2}}, key, None, resets)
            return (await task.send("POST", "/airflow", msgspec.json.encode(request))).json()

        assert await trigger("a", False) == {"run": first, "is_new": False, "is_refused": True}
        await node.begin(first)
        reset = await trigger("b", True)
        assert await trigger("b", True) == reset
        assert (await root.get(f"/runs/{reset['run']}"))["params"]["conf"] == {"n": 1}
        assert (await root.get(f"/runs/{first}"))["state"] == "CANCELLING"
        position = await node.reads.query(read_position, reset["run"], 0)
        assert (position.clear_number, position.triggered) == (1, None)
        request = msgspec.json.encode(r.StartRun("w", {"run_id": "z"}, "c"))
        triggered = (await task.send("POST", "/airflow", request)).json()["run"]
        assert (await node.reads.query(read_position, triggered, 0)).triggered is not None

    play(tmp_path, scenario)


def test_resuming_says_what_will_run(tmp_path):
    async def scenario(node):
        root = await upgrade(node)
        await root.apply(deployed(DAILY))
        await root.apply(shell("plain", schedule={"cron": "0 0 * * *"}))
        first = await root.do("POST", "/schedules/w/resume")
        assert (first["due"], "--last-run" in first["outlook"]) == (0, True)
        today = datetime.fromisoformat((await root.get("/schedules/w"))["next"]) - timedelta(1)
        last = {"last_run": (today - timedelta(4)).isoformat()}
        assert (await root.do("POST", "/schedules/w/resume", params=last))["due"] == 3
        assert (await root.do("POST", "/schedules/plain/resume"))["outlook"] == ""
        assert (await root.send("POST", "/schedules/plain/resume", params=last)).status_code == 422

    play(tmp_path, scenario)


def test_a_run_has_the_dates_that_its_tasks_see(tmp_path):
    async def scenario(node):
        root = await upgrade(node)
        timetable = Timetable("0 6 * * *", interval=None)
        facts = DagFacts(
            "daily", (TaskFacts("one"),), timetable=timetable, params=(ParamFacts("n"),)
        )
        await root.apply(dag("daily") | {"params": msgspec.to_builtins(params_of(facts))})
        broken = ({"cron": "x"}, {"cron": "* * * * *", "tz": "no"}, {"every": "a"})
        for each in ({}, *({"timetable": x | {"interval": None}} for x in broken)):
            body = {"workflow": "daily", "tick": "2026-03-02T06:00Z", "params": each}
            await root.do("POST", "/runs", body)
        *others, first = [run["dag_run"] for run in (await root.get("/runs"))["items"]]
        assert first["logical_date"] == first["data_interval_start"] == "2026-03-01T06:00:00.000Z"
        assert others == [None] * 3
        run = await root.do("POST", "/runs", {"workflow": "daily", "params": {"n": 2}})
        (found,) = (await root.get("/runs?workflow=daily&param.n=2"))["items"]
        assert (found["id"], found["params"]["conf"]) == (run["id"], {"n": 2})

    play(tmp_path, scenario)
