"""`/v1` on the gateway routes by the model in the body."""

import json

from grampus.domain.workflow import Scaling
from grampus.gateway.connections import kept_body
from grampus.gateway.core.openai_paths import Serving, route_openai
from grampus.gateway.core.request import Headers, Request
from grampus.ledger.services.queries.views import ScaledService
from tests.integration.services.test_gateway_own_tokens import ANNA, PERSONAL, REVOKED
from tests.integration.services.test_gateway_visitors import as_, site
from tests.support.looped import gateway_looped as looped
from tests.support.processes.gateway_ground import Service, bearer, gateway, raw, read_message

CHAT = "POST /v1/chat/completions"
TWO_TOKENS = f"{bearer('etl_a')},{bearer('etl_b').split()[-1]}"
OWN = f"Authorization: Bearer {PERSONAL}"


def body(model, size=0):
    return json.dumps({"input": "x" * size, "model": model}).encode()


@looped
async def test_one_key_reaches_its_own_models_and_learns_nothing_of_others():
    async with gateway() as ground:
        await ground.add(Service("etl_a"), Service("etl_b"), hr := Service("hr"), model=1)
        ground.set_site(site())
        ground.holders[PERSONAL] = ANNA
        for key in (TWO_TOKENS, OWN):
            for name, size in (("etl_a", 0), ("etl_b", 2 << 20)):
                got = await ground.ask(f"{CHAT}\n{key}", body(name, size))
                first = f"{name} POST /services/{name}/v1/chat/completions HTTP/1.1 "
                assert got.body == first.encode() + body(name, size)
            refusals = set()
            for name in ("hr", "etl_c", "../hr"):
                for got in (
                    await ground.ask(f"{CHAT}\n{key}", body(name)),
                    await ground.ask(f"GET /v1/models/{name}\n{key}"),
                ):
                    refusals.add((got.status, got.body.replace(name.encode(), b"")))
            assert [status for status, _ in refusals] == [404]
            listed = json.loads((await ground.ask(f"GET /v1/models\n{key}")).body)
            assert [each["id"] for each in listed["data"]] == ["etl_a", "etl_b"]
            for wrong in (b"", b"{}", b"[", body(7), b'{"model": "\xff"}'):
                assert (await ground.ask(f"{CHAT}\n{key}", wrong)).status == 400
        assert not hr.requests


@looped
async def test_the_key_and_the_size_are_checked_before_the_body_is_read(monkeypatch):
    async with gateway() as ground:
        await ground.add(Service("etl_a"), model=1)
        ground.set_site(site())
        ground.holders[PERSONAL] = REVOKED
        good = bearer("etl_a")
        wrong = as_("guest"), OWN, f"{good}x", f"{good},x", good.replace("Bearer", "token")
        for key in (*wrong, good):
            reader, writer = await ground.connect()
            writer.write(raw(f"{CHAT}\n{key}", f"Content-Length: {17 << 20}"))
            assert (await read_message(reader)).status == (413 if key == good else 401)
        monkeypatch.setattr(kept_body, "MAX_ALL_KEPT_BYTES", 0)
        reader, writer = await ground.connect()
        chunk = kept_body.chunk(b"x" * (kept_body.SHORT_BODY_BYTES + 1))
        writer.write(raw(f"{CHAT}\n{good}", "Transfer-Encoding: chunked") + chunk)
        assert (await read_message(reader)).status == 503


@looped
async def test_the_version_that_an_answer_names_can_be_asked_for():
    async with gateway() as ground:
        await ground.add(old := Service("etl_a"), new := Service("etl_a"), b := Service("etl_b"))
        views = [
            old.view(model=1, model_text="m@1"),
            new.view(run="new", version=2, model=2, model_text="m@2", share=50),
            b.view(model=1, model_text="m@1"),
            b.view(
                run="held", workflow="etl_a", version=3, model=2, model_text="m@2", is_held=True
            ),
        ]
        ground.router.replace(views)

        async def status(name, key):
            return (await ground.ask(f"{CHAT}\n{key}", body(name))).status

        for name in ["m@1"] * 3 + ["m@2"] * 5:
            assert await status(name, bearer("etl_a")) == 200
        assert (await ground.ask(f"GET /v1/models/m%402\n{TWO_TOKENS}")).status == 200
        assert await status("m@1", TWO_TOKENS) == 400
        assert await status("m@2", bearer("etl_b")) == await status("m@3", TWO_TOKENS) == 404
        assert await status("m@1", f"{bearer('etl_a')}\nGrampus-Revision: 2") == 404
        assert [len(each.requests) for each in (old, new, b)] == [3, 5, 0]

        asleep = ScaledService("etl_b", Scaling(min=0, max=1), 0, ready_within=1, model_text="m@1")
        ground.router.replace([old.view()], {"etl_b": asleep})
        assert [await status(name, TWO_TOKENS) for name in ("m@1", "m@2", "")] == [503, 404, 404]


def test_a_routed_request_has_only_the_token_for_its_service():
    pairs = [(b"AUTHORIZATION", b"Bearer a,b"), (b"Cookie", b"login=1"), (b"Host", b"h")]
    request = Request(b"POST", b"/v1/rerank", Headers(pairs, is_old=False, keeps_alive=True), 0)
    route = route_openai(request, {"a": "a"}.get, [], lambda _: [Serving("a", 2)]).route
    added = [(b"Authorization", b"Bearer a"), (b"Grampus-Revision", b"2")]
    assert route(body("m@1")).headers.pairs == [pairs[-1], *added]
    assert b"no service 'b'" in route(body("b")).data


@looped
async def test_a_good_token_is_not_blamed_for_another_mistake():
    async with gateway() as ground:
        await ground.add(Service("etl_a"), model=1)
        key = bearer("etl_a")
        for path, status, text in (
            ("/v2/rerank", 200, "POST /services/etl_a/v2/rerank"),
            ("/services/etl_a/chat/completions", 200, "POST /services/etl_a/chat"),
            ("/chat/completions", 400, "OpenAI's client http://gate:1/v1"),
            ("/api/v1/embeddings", 400, "OpenAI's client http://gate:1/v1"),
            ("/openai/v1/chat/completions", 400, "OpenAI's client http://gate:1/v1"),
            ("/v1/chat/completions/chat/completions", 400, "OpenAI's client http://gate:1/v1"),
            ("/v1/embeddings/embeddings", 400, "OpenAI's client http://gate:1/v1"),
            ("/v2/rerank/v2/rerank", 400, "Cohere's client http://gate:1 "),
            ("/v1/v2/rerank", 400, "Cohere's client http://gate:1 "),
            ("/v2/v2/models/etl_a/infer", 400, "Triton's client http://gate:1"),
            ("/invocations", 400, "http://gate:1/services/NAME/invocations"),
            ("/api/2.0/mlflow/runs/create", 400, ":8470/api/v1/mlflow"),
            ("/api/v2/dags/d/dagRuns", 400, "Airflow 3's client"),
            ("/api/v1/models/m", 400, "--server"),
            ("/assets/index.js", 401, "not logged in"),
        ):
            got = await ground.ask(f"POST {path}\n{key}", body("etl_a"))
            assert (got.status, text in got.body.decode()) == (status, True), got.body
        for path, text in ("/embeddings", "base URL"), ("/services/b/v1/embeddings", "logged in"):
            got = await ground.ask(f"POST {path}\n{key}", body("b"))
            assert text in json.loads(got.body)["error"]["message"]
        for count, text in (16, b"POST /services"), (17, b"at most 16"):
            joined = key + f",{key.split()[-1]}" * (count - 1)
            assert text in (await ground.ask(f"{CHAT}\n{joined}", body("etl_a"))).body
