"""Bodies of `/invocations` for models of any format, who is blamed for an error, and batches."""

from __future__ import annotations

import asyncio
import json
import math
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import numpy as np
import pytest

from grampus.domain.model import Signature, Tensor
from grampus.serving.computation import Computation
from grampus.serving.waiting import Query
from grampus.tasks.models.tensors import as_outputs
from tests.support.looped import looped
from tests.support.processes.replica_ground import (
    INFER,
    THREE,
    FunctionModel,
    echo,
    replica,
    rows,
    sums,
)

PATH = "/services/delay/invocations"
TABLE = Signature((Tensor("miles", "FP64", (-1,)), Tensor("carrier", "BYTES", (-1,))))
NAMED = Signature((Tensor("X", "FP32", (-1, 2), ("rooms", "age")),))
CSV = {"Content-Type": "text/csv; charset=utf-8"}


def function(signature: Signature | None, predict: Any, strict: bool = True) -> FunctionModel:
    model = FunctionModel(signature, lambda inputs: as_outputs(predict(inputs), signature))
    model.strict = strict
    return model


@looped
async def test_missing_values_in_each_form() -> None:
    wanted = [{"miles": None, "carrier": "007"}, {"miles": 2.0, "carrier": None}]
    async with replica(function(TABLE, echo)) as client:
        for body in (
            {"dataframe_records": wanted},
            {"dataframe_records": [{"carrier": "007"}, {"miles": 2}]},
            {"inputs": {"miles": [math.nan, 2], "carrier": ["007", math.nan]}},
            {"inputs": wanted},
        ):
            answer = await client.post(PATH, content="\ufeff" + json.dumps(body))
            assert answer.json() == {"predictions": wanted}, body
        text = "\ufeffid, carrier, miles\r\n1, 007, NA\r\n\r\n2,,2\r\n"
        assert (await client.post(PATH, content=text, headers=CSV)).json()["predictions"] == wanted
        answer = await client.post(PATH, json={"inputs": {"miles": 1.5, "carrier": "AA"}})
        assert answer.json() == {"predictions": [{"miles": 1.5, "carrier": "AA"}]}


@looped
async def test_damaged_csv_is_refused() -> None:
    async with replica(function(TABLE, echo)) as client:
        for text, why in {
            'miles,carrier\n1,"AA\n2,UA\n': "a quote isn't closed",
            "miles,carrier\n1,AA,3\n": "line 2 of the CSV is invalid: it has 3 values",
            "miles,carrier\n1,AA\nfar,UA\n": "row 2 of the column 'miles' has 'far'",
            "miles,carrier,miles\n1,AA,2\n": "more than one column 'miles'",
            "miles\n1\n": "lacks the columns carrier",
            "": "needs a header",
        }.items():
            answer = await client.post(PATH, content=text, headers=CSV)
            assert (answer.status_code, why in answer.json()["error"]) == (400, True), answer.text


@looped
async def test_columns_of_a_matrix_are_found_by_name() -> None:
    async with replica(function(NAMED, lambda inputs: inputs["X"] @ [100, 1])) as client:
        answer = await client.post(PATH, json={"inputs": {"age": [30], "rooms": [2]}})
        assert answer.json() == {"predictions": [230]}
        answer = await client.post(PATH, json={"inputs": {"years": [30], "rooms": [2]}})
        assert answer.json() == {"error": "the table lacks the columns age"}


@looped
async def test_the_order_of_columns_without_names_is_not_guessed() -> None:
    async with replica(function(THREE, lambda inputs: inputs["X"] @ [100, 10, 1])) as client:
        answer = await client.post(PATH, json={"dataframe_records": [{"a": 1, "b": 2, "c": 3}]})
        assert (answer.status_code, "--columns" in answer.text) == (400, True)
        for body in (
            {"dataframe_records": [{"2": 3, "0": 1, "1": 2}]},
            {"dataframe_split": {"columns": [0, 1, 2], "data": [[1, 2, 3]]}},
            {"dataframe_split": {"data": [[1, 2, 3]]}},
        ):
            assert (await client.post(PATH, json=body)).json() == {"predictions": [123]}


@looped
async def test_a_table_that_is_mostly_empty_is_refused() -> None:
    async with replica(function(None, echo)) as client:
        for body in (
            {"dataframe_records": [{f"c{number}": 1} for number in range(2000)]},
            {"inputs": {"a": [1] * 2000, **{f"c{number}": 1 for number in range(2000)}}},
        ):
            assert (await client.post(PATH, json=body)).status_code in (400, 413)


@pytest.mark.parametrize("strict", [True, False])
def test_objects_among_outputs_are_json(strict: bool) -> None:
    labels = [{"label": "big", "score": np.float32(4)}, {"label": None, "score": math.nan}]
    wanted = [{"label": "big", "score": 4.0}, {"label": None, "score": None}]

    @looped
    async def test() -> None:
        async with replica(function(THREE, lambda inputs: labels, strict)) as client:
            answer = await client.post(PATH, json={"inputs": [[1, 2, 3]] * 2})
            assert answer.json() == {"predictions": wanted}
            outputs = (await client.post(INFER, json=rows([1, 2, 3], [4, 5, 6]))).json()["outputs"]
        found = {each["name"]: each["data"] for each in outputs}
        if strict:
            assert found == {"label": ["big", None], "score": [4.0, None]}
        else:
            assert [*map(json.loads, found["sum"])] == wanted

    test()


@looped
async def test_a_missing_text_for_which_the_model_fails_is_the_clients_error() -> None:
    model = function(TABLE, lambda inputs: [each.upper() for each in inputs["carrier"]])
    async with replica(model) as client:
        answer = await client.post(PATH, json={"inputs": {"miles": [1], "carrier": [None]}})
        assert (answer.status_code, "'carrier' has missing values" in answer.text) == (400, True)
        assert "failed_requests_total{" in (text := (await client.get(PATH[:-11] + "metrics")).text)
        assert all(
            line.endswith(" 0") for line in text.splitlines() if "failed_requests_total{" in line
        )


@pytest.mark.parametrize("broken", ["routes.read_invocation", "invocations.to_nested_json"])
def test_a_bug_of_grampus_is_marked(broken: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(f"grampus.serving.{broken}", None)

    @looped
    async def test() -> None:
        async with replica(FunctionModel(THREE, sums)) as client:
            answer = await client.post(PATH, json={"inputs": [[1, 2, 3]]})
        assert (answer.status_code, answer.headers["Grampus-Fault"]) == (500, "grampus")

    test()


@pytest.mark.parametrize(
    ("predict", "is_merged"),
    [
        (lambda miles, carrier: miles * 2 + [*map(len, carrier)], True),
        (lambda miles, carrier: miles - miles.mean(), False),
        (lambda miles, carrier: np.sort(miles), False),
        (lambda miles, carrier: np.unique(carrier, return_inverse=True)[1], False),
    ],
    ids=["row by row", "mean", "sorted", "codes of texts"],
)
def test_code_of_users_gets_batches_only_if_they_change_no_answer(
    predict: Any, is_merged: bool
) -> None:
    requests = [
        {"miles": np.array([9.0 - n]), "carrier": np.array([f"c{n}"], object)} for n in range(4)
    ]

    @looped
    async def test() -> None:
        with ThreadPoolExecutor(1) as thread:
            computation = Computation(
                lambda inputs: {"y": predict(**inputs)}, {}, 64, thread, checks_batches=True
            )
            results = [asyncio.get_running_loop().create_future() for _ in requests]
            for inputs, result in zip(requests, results, strict=True):
                computation.submit(Query(inputs, 1, 1, (), None, result.set_result))
            found = [each["y"].tolist() for each in await asyncio.gather(*results)]
        assert found == [predict(**inputs).tolist() for inputs in requests]
        assert (computation.waiting.most > 1) is is_merged

    test()
