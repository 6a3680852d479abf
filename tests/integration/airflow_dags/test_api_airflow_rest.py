"""Airflow's REST routes start runs and read their states."""

from urllib.parse import quote

import msgspec

from grampus.domain.airflow.facts import name_of
from grampus.domain.airflow.tasks import airflow_task
from grampus.domain.workflow import Airflow, Param, Workflow
from tests.integration.api_node import play, shell
from tests.integration.api_team import add_user, upgrade
from tests.unit.ledger.test_ledger_assets import A, on, workflow_of

NOON = "2026-01-14T12:00:00+00:00"


def dag(id, prefix="", airflow=3):
    step = Airflow("dag.py", id, "load.one", settings={"airflow": airflow})
    params = (
        Param("conf", "dict", {}),
        *(Param(x, default="") for x in ("run_id", "logical_date")),
        Param("timetable", "dict", {}),
    )
    workflow = Workflow(
        name_of(prefix + id), (airflow_task("load__one", step),), params, on_failure="continue",
        airflow_rules=airflow,
    )  # fmt: skip
    return msgspec.to_builtins(workflow)


def sender(node, token):
    async def send(method, path, body=None):
        response = await node.client.request(method, f"/api/{path}", json=body, auth=("x", token))
        return response.status_code, response.json()

    return send


def test_runs_are_started_and_found_by_airflows_ids(tmp_path):
    async def scenario(node):
        root = await upgrade(node)
        await root.apply(dag("sales.eu-1", "etl_"))
        await root.apply(dag("old", airflow=2))
        send, runs = sender(node, root.token), "dags/sales.eu-1/dagRuns"
        asked = {"dag_run_id": "a b", "conf": {"n": 1}, "logical_date": NOON}
        status, run = await send("POST", f"v1/{runs}", asked)
        assert status == 200
        assert run.items() >= (asked | {"dag_id": "sales.eu-1", "execution_date": NOON}).items()
        assert (await send("POST", f"v1/{runs}", {"dag_run_id": "a b"}))[0] == 409
        assert (await send("POST", f"v2/{runs}", {"logical_date": NOON}))[0] == 409
        _, dateless = await send("POST", f"v2/{runs}", {"logical_date": None, "run_after": NOON})
        assert (dateless["dag_run_id"][:-8], dateless["logical_date"]) == (f"manual__{NOON}_", None)
        await root.do("POST", "/runs", {"workflow": "old", "params": {"logical_date": NOON}})
        await root.do("POST", "/runs", {"workflow": "old", "tick": "2026-01-15T12:00Z"})
        old, ticked = (await send("GET", "v1/dags/old/dagRuns"))[1]["dag_runs"]
        assert old["dag_run_id"] == f"manual__{NOON}"
        for each in (run, dateless, old, ticked):
            path = f"v2/dags/{each['dag_id']}/dagRuns/{quote(each['dag_run_id'])}"
            assert (await send("GET", path))[1]["logical_date"] == each["logical_date"]
        assert (await send("GET", f"v1/{runs}/manual__2020-01-01"))[0] == 404

        async def listed(query):
            _, page = await send("GET", f"v2/{runs}?{query}")
            return page["total_entries"], [each["dag_run_id"] for each in page["dag_runs"]]

        assert await listed("order_by=-id&limit=1&offset=1") == (2, ["a b"])
        assert await listed("logical_date_gte=2026-01-14&state=running,queued") == (1, ["a b"])
        assert await listed("state=failed") == (0, [])
        _, tasks = await send("GET", f"v1/{runs}/a%20b/taskInstances?state=scheduled")
        assert [each["task_id"] for each in tasks["task_instances"]] == ["load.one"]
        _, one = await send("GET", f"v2/{runs}/a%20b/taskInstances/load.one")
        assert (one["map_index"], one["hostname"], dateless["partition_date"]) == (-1, None, None)
        first = (await root.list("/runs?workflow=etl_sales__eu_1", "id"))[-1]
        await root.do("POST", "/runs", {"workflow": "etl_sales__eu_1", "like": first})
        assert await listed("order_by=-id&limit=1") == (2, ["a b"])

    play(tmp_path, scenario)


def test_what_would_have_no_effect_is_refused_by_name(tmp_path):
    async def scenario(node):
        root = await upgrade(node)
        for definition in (dag("a"), dag("b", "x_"), dag("b", "y_"), shell("plain")):
            await root.apply(definition)
        send, undated = sender(node, root.token), {"logical_date": None}
        for method, path, body, status, word in (
            ("POST", "v1/dags/a/dagRuns", {"note": "hi"}, 400, "note"),
            ("POST", "v1/dags/a/dagRuns", {"data_interval_end": NOON}, 400, "data_interval_end"),
            ("POST", "v1/dags/a/dagRuns", {"logical_date": "2026-01-14T12:00"}, 400, "timezone"),
            ("POST", "v1/dags/a/dagRuns", {"logical_date": "2999-01-01T00:00Z"}, 400, "future"),
            ("POST", "v1/dags/a/dagRuns", {"dag_run_id": "in/a.csv"}, 400, "slash"),
            ("POST", "v2/dags/a/dagRuns", {}, 422, "logical_date"),
            ("POST", "v2/dags/a/dagRuns", undated | {"run_after": "2999-01-01"}, 422, "future"),
            ("POST", "v2/dags/a/dagRuns", undated | {"dag_run_id": "scheduled__"}, 400, "reserved"),
            ("POST", "v1/dags/plain/dagRuns", {}, 404, "no DAG plain"),
            ("POST", "v1/dags/b/dagRuns", {}, 400, "use x_b or y_b"),
            ("GET", "v1/dags/a/dagRuns?updated_at_gte=2026-01-01", None, 400, "updated_at_gte"),
            ("GET", "v2/dags/a/dagRuns?order_by=conf", None, 422, "order_by"),
            ("GET", "v2/dags/~/dagRuns", None, 405, "grampus run list"),
            ("PATCH", "v1/dags/a", {}, 405, "grampus workflow pause"),
            ("DELETE", "v2/dags/a/dagRuns/r", None, 405, "grampus run delete"),
        ):
            answer = await send(method, path, body)
            assert (answer[0], word in str(answer[1]["detail"])) == (status, True), (path, answer)
        assert await root.list("/runs", "id") == []

    play(tmp_path, scenario)


def test_a_run_with_a_broken_timetable_breaks_no_other_request(tmp_path):
    async def scenario(node):
        root = await upgrade(node)
        await root.apply(dag("a"))
        headers = {"Authorization": f"Bearer {root.token}"}
        for broken in ({"cron": "0 * * * *", "tz": "Nowhere"}, {"cron": "x"}, {"cron": 3}):
            params = {"timetable": broken | {"interval": None}}
            await root.do("POST", "/runs", {"workflow": "a", "params": params})
            named = {"workflow": "a", "params": params | {"run_id": "x"}}
            answer = await node.client.post("/api/v1/runs", json=named, headers=headers)
            assert (answer.status_code, answer.json()["detail"][:9]) == (422, "timetable")
        assert await root.list("/runs", "dag_run") == [None] * 3
        status, page = await sender(node, root.token)("GET", "v1/dags/a/dagRuns")
        assert (status, page["total_entries"]) == (200, 0)

    play(tmp_path, scenario)


def test_a_token_is_the_password_and_its_roles_apply(tmp_path):
    async def scenario(node):
        root = await upgrade(node)
        for prefix in ("etl_", "hr_"):
            await root.apply(dag("load", prefix))
        ada = await add_user(node, "ada", "operator", "etl_*")
        vera = await add_user(node, "vera", "viewer", "etl_*")
        for token, method, id, status in (
            (ada.token, "POST", "load", 200), (ada.token, "GET", "hr_load", 404),
            (vera.token, "POST", "load", 403), (vera.token, "GET", "load", 200),
            ("airflow", "GET", "load", 401),
        ):  # fmt: skip
            assert (await sender(node, token)(method, f"v1/dags/{id}/dagRuns", {}))[0] == status
        assert (await sender(node, ada.token)("GET", "v1/runs"))[0] == 401
        last = (await root.get("/audit"))["items"][0]
        assert {"ada", "triggerDagRun", "etl_load"} <= set(map(str, last.values()))
        for password, status in ((ada.token, 201), ("airflow", 401)):
            body = {"username": "ada", "password": password}
            response = await node.client.post("/auth/token", json=body)
            assert response.status_code == status
            assert response.json().get("access_token") == (password if status == 201 else None)

    play(tmp_path, scenario)


def test_a_posted_event_needs_a_role_on_every_consumer(tmp_path):
    async def scenario(node):
        root = await upgrade(node)
        await root.apply(msgspec.to_builtins(workflow_of("etl_c", assets=on(A))))
        assert "waits for a" in (await root.do("POST", "/schedules/etl_c/resume"))["outlook"]
        send = sender(node, (await add_user(node, "ada", "operator", "etl_*")).token)
        (asset,) = (await send("GET", "v2/assets?name_pattern=a"))[1]["assets"]
        by_id, by_uri = {"asset_id": asset["id"], "extra": {"n": 1}}, {"dataset_uri": A.uri}
        for path, body, status in (
            ("v2/assets", by_id, 200), ("v1/datasets", by_uri, 200),
            ("v2/assets", {"asset_id": 1}, 404), ("v1/datasets", {"dataset_uri": "x"}, 404),
            ("v2/assets", by_id | {"partition_key": "eu"}, 422),
        ):  # fmt: skip
            assert (await send("POST", f"{path}/events", body))[0] == status
        await root.apply(msgspec.to_builtins(workflow_of("hr_c", assets=on(A))))
        status, refusal = await send("POST", "v2/assets/events", by_id)
        assert (status, "hr_c" in str(refusal)) == (403, False)
        await root.apply(msgspec.to_builtins(workflow_of("etl_p", outlets=(A,))))
        (asset,) = (await send("GET", "v2/assets"))[1]["assets"]
        (consumer,), (producer,) = asset["scheduled_dags"], asset["producing_tasks"]
        assert (consumer["dag_id"], producer["dag_id"], producer["task_id"]) == (
            "etl_c",
            "etl_p",
            "t",
        )
        assert asset["created_at"] == consumer["created_at"]
        assert asset["updated_at"] == producer["updated_at"]
        assert asset["consuming_tasks"] == asset["aliases"] == asset["watchers"] == []
        runs = (await send("GET", "v2/dags/etl_c/dagRuns"))[1]["dag_runs"]
        assert [run["run_type"] for run in runs] == ["asset_triggered"] * 2
        ticks = (await root.get("/schedules/etl_c/ticks"))["items"]
        assert [tick["outcome"] for tick in ticks] == ["waiting", "run", "run"]

    play(tmp_path, scenario)


def test_a_client_with_the_wrong_base_url_gets_the_right_one(tmp_path):
    async def scenario(node):
        for path, status, text in (
            ("/dags/d/dagRuns", 400, "Airflow 2's http://"),
            ("/api/v2/api/v2/assets", 400, "Airflow 3's client http://"),
            ("/api/v2/auth/token", 400, "log in at"),
            ("/api/2.0/mlflow/runs/create", 400, "/api/v1/mlflow"),
            ("/v1/chat/completions", 400, "OpenAI's client"),
            ("/api/v1/models/m", 401, "token"),
            ("/api/v1/services/embeddings", 401, "token"),
            ("/api/v2/dags", 401, "token"),
        ):
            response = await node.client.post(path, headers={"Authorization": "Bearer m.token"})
            assert (response.status_code, text in response.text) == (status, True), path

    play(tmp_path, scenario)
