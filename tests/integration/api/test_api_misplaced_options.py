"""No route ignores an option in silence because it is in the wrong part of the request."""

import re
from functools import partial
from unittest.mock import patch

from grampus.api.app import MODULES
from grampus.api.http.request_guard import OPEN_PATHS
from grampus.api.options.query_parameters import query_names
from grampus.api.warning_header import WARNING
from grampus.errors import Forbidden
from tests.integration.api_node import play, problem_of, shell
from tests.integration.api_team import add_user, upgrade

#: `test_api_experiments.py` covers the MLflow address.
ROUTES = [r for each in MODULES for r in each.router.routes if r.operation_id != "callMlflow"]


def test_every_route(tmp_path):
    async def without_body(send, route):
        # With an unknown parameter in the query, no handler runs.
        answer = await send(params={"halt": 1}, json={"nosuch": 1})
        assert "ignored" in answer.headers[WARNING], route.path
        if route.methods.isdisjoint({"GET", "HEAD"}):
            unknown = "preview" if "dry_run" in query_names(route) else "dry_run"
            assert "no dry run" in (await send(json={unknown: True})).text, route.path
        options = {name: ["1", "é &"] for name in query_names(route)}
        if options and route.path not in OPEN_PATHS:
            with patch("grampus.api.dependencies.check_route", side_effect=Forbidden("")) as check:
                answer = await send(json=options)
            query = check.call_args.args[0].query_params
            assert {name: query.getlist(name) for name in query} == options, route.path
            assert WARNING not in answer.headers, route.path

    async def with_body(send, route):
        model, known = getattr(route.endpoint, "body_model", None), query_names(route)
        if model is None:
            answer = await send(params={"nosuch": 1}, json={})
            # The query of a webhook is a part of its event.
            assert "nosuch" in answer.text or "/hooks/" in route.path, route.path
            return
        assert model.model_config["extra"] == "forbid", route.path
        names = {field.alias or name for name, field in model.model_fields.items()} - set(known)
        answer = await send(params={min(names): 1}, json={})
        assert "as a field of the JSON body" in answer.text, route.path

    async def scenario(node):
        for route in ROUTES:
            path = re.sub(r"\{.*?\}", "2", route.path)
            send = partial(node.client.request, min(route.methods), path)
            has_body = route.body_field or "requestBody" in (route.openapi_extra or {})
            await (with_body if has_body else without_body)(send, route)

    play(tmp_path, scenario)


def test_a_retry_follows_its_body(tmp_path):
    async def scenario(node):
        admin = await upgrade(node)
        await admin.apply(shell("w", "a"))
        run = await admin.start("w")
        await node.finish(await node.begin(run))
        retry = partial(admin.send, "POST", f"/runs/{run}/retry")
        problem_of(await retry({"from": "a", "dryRun": "True"}), 422, "invalid-input")
        assert "no task nosuch" in (await retry(b"from=nosuch")).text
        both = await retry({"from": "a"}, params={"from": "other"})
        assert "no task other" in both.text
        assert "the query has it too" in both.headers[WARNING]
        for body in b"[1]", b"\xff", b"x" * 70_000:
            assert "body is ignored" in (await retry(body)).headers[WARNING]
        part = b'--b\r\nContent-Disposition: form-data; name="dry_run"\r\nA: b\r\n\r\n%b\r\n--b--'
        long = b"x" * 300_000
        for body in part, b"{'dryRun': %b}", b"dry_run=%b&a=" + long, long + b"&dry_run=%b":
            assert "no dry run" in (await retry(body % b"true")).text
            assert (await retry(body % b"false")).status_code == 409
        for body in b"{}", b"null\n", {"from": None}, {"from": ""}, {"dependents": False}:
            answer = await retry(body)
            assert (answer.status_code, answer.headers.get(WARNING)) == (409, None)
        odd = await retry({f"é\n{n}": 1 for n in range(9)})
        assert len(odd.headers.get_list(WARNING)) == 5
        assert "`\\xe9\\n0`" in odd.headers[WARNING]
        done = await retry({"from": "a", "dry_run": False, "reason": "flaky"})
        assert done.status_code == 202
        assert "`reason` in the body is ignored" in done.headers[WARNING]

    play(tmp_path, scenario)


def test_rights_and_the_audit_log_see_the_options_in_a_body(tmp_path):
    async def scenario(node):
        admin, ann = await upgrade(node), await add_user(node, "ann", "author", "etl_*")
        own = {"workflows": "etl_*"}
        await admin.do("PUT", "/secrets/key", {"value": "long enough"}, params=own)
        refused = await ann.send("DELETE", "/secrets/key", {"workflows": "hr_*"})
        assert "hr_*" in problem_of(refused, 403, "forbidden")["detail"]
        await ann.do("DELETE", "/secrets/key", own)
        assert await admin.list("/secrets") == []
        await admin.do("DELETE", "/grants", {"who": "ann", "role": "author", "pattern": "etl_*"})
        entry = (await admin.get("/audit"))["items"][0]
        assert "etl_*" in entry["target"], entry

    play(tmp_path, scenario)
