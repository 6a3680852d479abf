"""What a replica does with many requests, with late ones, and when its model is slow or fails."""

from __future__ import annotations

import asyncio
import math
import re
from collections.abc import Mapping

import httpx
import pytest

from grampus import models
from grampus.domain.model import ModelFormat
from grampus.serving import computation, waiting
from grampus.tasks.models.tensors import Array
from tests.support.looped import looped
from tests.support.processes.replica_ground import (
    INFER,
    THREE,
    FunctionModel,
    Gate,
    replica,
    rows,
    sums,
)
from tests.support.waiting import PATIENCE


async def until_called(model: FunctionModel, times: int = 1) -> None:
    while len(model.calls) < times:  # noqa: ASYNC110
        await asyncio.sleep(0.001)


async def until_waiting(client: httpx.AsyncClient, count: int) -> None:
    """Waits until so many requests wait for the model."""
    line = re.compile(rf"^grampus_\w*waiting_requests\S* {count}$", re.MULTILINE)
    while not line.search((await client.get("/services/delay/metrics")).text):  # noqa: ASYNC110
        await asyncio.sleep(0.001)


@looped
async def test_what_waits_is_the_next_batch_and_one_bad_request_spoils_no_other() -> None:
    gate = Gate()
    model = FunctionModel(THREE, gate.sums)
    async with replica(model) as client, asyncio.TaskGroup() as tasks:
        gate.is_open.clear()
        first = tasks.create_task(client.post(INFER, json=rows([1, 1, 1], [2, 2, 2])))
        await until_called(model)
        values = [1.0, 2.0, None, 4.0]
        asked = [tasks.create_task(client.post(INFER, json=rows([v, 0, 0]))) for v in values]
        # The process answers meanwhile, so nobody takes it for a dead one.
        for _ in range(3):
            assert (await client.get("/v2/health/live")).status_code == 200
        # Prometheus asks another replica each time, so a series names the one that has counted.
        labels = 'service="delay",version="delay@3",replica="k3v9"'
        metrics = (await client.get("/services/delay/metrics")).text
        assert f"grampus_replica_waiting_requests{{{labels}}} 4\n" in metrics
        assert f"grampus_replica_batches_total{{{labels}}} " in metrics
        gate.is_open.set()
        assert (await first).json()["outputs"][0]["data"] == [3, 6]
        answers = [await each for each in asked]
    assert [each.status_code for each in answers] == [200, 200, 500, 200]
    assert answers[3].json()["outputs"][0]["data"] == [4]
    assert "there is a value missing" in answers[2].json()["error"]
    # Two rows, then all that waited, then each of them alone.
    assert model.calls == [2, 4, 1, 1, 1, 1]
    # The gateway learns of each call, also of those that have failed.
    told = [each.headers.get("Grampus-Batches") for each in (await first, *answers)]
    assert told == ["1 1", "2 1", "1 1", None, "2 2"]


class Panic(BaseException):
    """As libraries written in Rust raise it."""


@pytest.mark.parametrize("kind", [ModelFormat.CALLABLE, ModelFormat.ONNX])
@pytest.mark.parametrize("error", [Panic, asyncio.CancelledError, SystemExit])
@looped
async def test_a_model_that_panics_answers_the_next_request(
    kind: ModelFormat, error: type[BaseException]
) -> None:
    def panic(inputs: Mapping[str, Array]) -> dict[str, Array]:
        if inputs["X"][0][0] == 7:
            raise error("index out of bounds")
        return sums(inputs)

    async with replica(FunctionModel(THREE, panic), kind=kind) as client, asyncio.timeout(PATIENCE):
        failed = await client.post(INFER, json=rows([7, 2, 3]))
        assert (failed.status_code, "index out of bounds" in failed.text) == (500, True)
        assert (await client.post(INFER, json=rows([1, 2, 3]))).status_code == 200


@looped
async def test_an_input_that_the_model_refuses_is_no_failure_of_it() -> None:
    def positive(inputs: Mapping[str, Array]) -> dict[str, Array]:
        if (inputs["X"] < 0).any():
            raise models.WrongInput("X has to be positive")
        return sums(inputs)

    async with replica(FunctionModel(THREE, positive)) as client:
        asked = [client.post(INFER, json=rows([value, 0, 0])) for value in (1.0, -1.0, 2.0)]
        answers = await asyncio.gather(*asked)
        metrics = (await client.get("/services/delay/metrics")).text
    assert [each.status_code for each in answers] == [200, 400, 200]
    assert answers[1].json() == {"error": "X has to be positive"}
    assert re.search(r"^grampus_replica_failed_requests_total\{.*} 0$", metrics, re.MULTILINE)


@looped
async def test_a_wrong_type_is_only_refused_if_the_model_has_a_signature() -> None:
    def fail(inputs: object) -> None:
        raise TypeError("no text, please")

    for signature in (None, THREE):
        async with replica(FunctionModel(signature, fail if signature is None else sums)) as client:
            answer = await client.post(INFER, json=rows(["a"], datatype="BYTES"))
            assert answer.status_code == (500 if signature is None else 400)


@looped
async def test_what_is_too_late_or_wanted_by_nobody_is_not_computed() -> None:
    gate = Gate()
    model = FunctionModel(THREE, gate.sums)
    async with replica(model) as client, asyncio.TaskGroup() as tasks:
        gate.is_open.clear()
        first = tasks.create_task(client.post(INFER, json=rows([1, 1, 1])))
        await until_called(model)
        headers = {"Grampus-Deadline": "10"}
        late = tasks.create_task(client.post(INFER, json=rows([1, 1, 1]), headers=headers))
        headers = {"Grampus-Deadline": "60000"}
        right = tasks.create_task(client.post(INFER, json=rows([1, 1, 1]), headers=headers))
        gone = tasks.create_task(client.post(INFER, json=rows([1, 1, 1])))
        await until_waiting(client, 3)
        gone.cancel()
        await asyncio.sleep(0.05)  # Then the first deadline has passed.
        gate.is_open.set()
        assert [(await each).status_code for each in (first, late, right)] == [200, 504, 200]
    assert model.calls == [1, 1]


@looped
async def test_a_replica_that_computes_for_long_is_ready_only_while_a_client_waits(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(computation, "MAX_UNWANTED_S", 0.05)
    gate = Gate()
    model = FunctionModel(THREE, gate.sums)

    async def status() -> int:
        return (await client.get("/services/delay/ready")).status_code

    async with replica(model) as client, asyncio.TaskGroup() as tasks:
        gate.is_open.clear()
        first = tasks.create_task(client.post(INFER, json=rows([1, 1, 1])))
        await until_called(model)
        await asyncio.sleep(0.1)
        assert await status() == 200
        first.cancel()
        async with asyncio.timeout(PATIENCE):
            while await status() == 200:  # noqa: ASYNC110
                await asyncio.sleep(0.001)
        answer = await client.get("/services/delay/ready")
        assert (answer.status_code, answer.headers["content-type"][:10]) == (503, "text/plain")
        assert (await client.get("/services/delay/live")).status_code == 200
        gate.is_open.set()
        assert (await client.post(INFER, json=rows([1, 1, 1]))).status_code == 200
        assert await status() == 200


@looped
async def test_more_than_the_limit_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(waiting, "MAX_WAITING", 3)
    gate = Gate()
    model = FunctionModel(THREE, gate.sums)
    async with replica(model) as client, asyncio.TaskGroup() as tasks:
        gate.is_open.clear()
        first = tasks.create_task(client.post(INFER, json=rows([1, 1, 1])))
        await until_called(model)
        asked = [tasks.create_task(client.post(INFER, json=rows([1, 1, 1]))) for _ in range(5)]
        done, _ = await asyncio.wait(asked, return_when=asyncio.FIRST_COMPLETED)
        for each in done:
            assert each.result().status_code == 429
            assert each.result().headers["retry-after"] == "1"
        await until_waiting(client, 3)
        gate.is_open.set()
        statuses = sorted([(await each).status_code for each in (first, *asked)])
        assert statuses == [200] * 4 + [429] * 2


@looped
async def test_a_model_whose_results_are_not_rows_computes_each_request_alone() -> None:
    gate = Gate()

    def total(inputs: object) -> object:
        return {"sum": gate.sums(inputs)["sum"].sum(keepdims=True)}  # type: ignore[arg-type]

    model = FunctionModel(THREE, total)
    async with replica(model) as client, asyncio.TaskGroup() as tasks:
        gate.is_open.clear()
        body = rows([1, 0, 0], [2, 0, 0])
        asked = [tasks.create_task(client.post(INFER, json=body)) for _ in range(3)]
        await until_called(model)
        await until_waiting(client, 2)
        gate.is_open.set()
        for each in asked:
            assert (await each).json()["outputs"][0]["data"] == [3]


@looped
async def test_a_quick_model_computes_many_requests_together() -> None:
    model = FunctionModel(THREE, sums)
    async with replica(model, kind=ModelFormat.ONNX) as client, asyncio.TaskGroup() as tasks:
        bodies = [rows(*[[number, 0, 0]] * (number % 3 + 1)) for number in range(50)]
        asked = [tasks.create_task(client.post(INFER, json=body)) for body in bodies]
        for number, each in enumerate(asked):
            assert (await each).json()["outputs"][0]["data"] == [number] * (number % 3 + 1)
    assert sum(model.calls) == sum(len(body["inputs"][0]["data"]) for body in bodies)


@looped
async def test_only_who_knows_the_secret_is_answered() -> None:
    model = FunctionModel(THREE, sums)
    async with replica(model) as client:
        for headers in ({"Grampus-Secret": "x"}, {"Grampus-Secret": ""}):
            answer = await client.post(INFER, json=rows([1, 1, 1]), headers=headers)
            assert answer.status_code == 403
        del client.headers["Grampus-Secret"]
        assert (await client.get("/services/delay/ready")).status_code == 403
    assert model.calls == []


@looped
async def test_large_bodies() -> None:
    model = FunctionModel(THREE, sums)
    async with replica(model) as client:
        answer = await client.post(INFER, content=bytes((16 << 20) + 1))
        assert answer.status_code == 413
        assert "16 MiB" in answer.json()["error"]
        number = math.pi
        answer = await client.post(INFER, json=rows(*[[number, 0, 0]] * 100_000))
        assert len(answer.json()["outputs"][0]["data"]) == 100_000
