"""A replica speaks the Open Inference Protocol and that of MLflow."""

from __future__ import annotations

import gzip
import json
from typing import Any

import httpx
import numpy as np
import pytest

from grampus.domain.model import Signature, Tensor
from grampus.tasks.models.tensors import DTYPES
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


def binary(request: dict[str, Any], *tensors: bytes) -> tuple[bytes, dict[str, str]]:
    """Returns body and headers of a request with binary tensors."""
    head = json.dumps(request).encode()
    return head + b"".join(tensors), {"Inference-Header-Content-Length": str(len(head))}


def read(answer: httpx.Response) -> dict[str, Any]:
    """Returns the outputs by name: values from JSON, or bytes."""
    assert answer.status_code == 200, answer.text
    length = int(answer.headers.get("inference-header-content-length", len(answer.content)))
    tail, found = answer.content[length:], {}
    for output in json.loads(answer.content[:length])["outputs"]:
        size = output.get("parameters", {}).get("binary_data_size")
        found[output["name"]] = output["data"] if size is None else tail[:size]
        tail = tail[size or 0 :]
    assert not tail
    return found


@looped
async def test_json_and_binary_agree_in_all_pairs() -> None:
    x = np.array([[1, 2, 3], [4, 5, 6]], np.float32)
    plain = {"name": "X", "shape": [2, 3], "datatype": "FP32"}
    async with replica(FunctionModel(THREE, sums)) as client:
        for wants_binary in (False, True):
            wish = [{"name": "sum", "parameters": {"binary_data": wants_binary}}]
            expected = np.array([6, 15], np.float32).tobytes() if wants_binary else [6, 15]
            for data in (x.tolist(), x.ravel().tolist()):
                body = {"id": "7", "inputs": [{**plain, "data": data}], "outputs": wish}
                answer = await client.post(INFER, json=body)
                assert read(answer) == {"sum": expected}
                assert b'"id":"7"' in answer.content
            sized = {**plain, "parameters": {"binary_data_size": x.nbytes}}
            content, headers = binary({"inputs": [sized], "outputs": wish}, x.tobytes())
            answer = await client.post(INFER, content=content, headers=headers)
            assert read(answer) == {"sum": expected}
        # Without `outputs`, the whole answer is as the parameter says.
        body = {**rows([1, 2, 3]), "parameters": {"binary_data_output": True}}
        answer = await client.post(INFER, json=body)
        assert read(answer) == {"sum": np.array([6], np.float32).tobytes()}
        assert answer.headers["grampus-version"] == "delay@3"


VALUES = {
    "BOOL": [True, False],
    "BYTES": ["a text", "für"],
    "FP16": [0.5, -2.0],
    "FP32": [0.25, 2.0**100],
    "FP64": [0.1, -1e300],
    "INT64": [-(2**63), 2**63 - 1],
    "UINT64": [1, 2**64 - 1],
    "UINT8": [0, 255],
}


@pytest.mark.parametrize("datatype", DTYPES)
@looped
async def test_each_type_comes_back_as_it_was(datatype: str) -> None:
    signature = Signature((Tensor("X", datatype, (-1,)),))
    values = VALUES.get(datatype, [0, 100])
    if datatype == "BYTES":
        encoded = [value.encode() for value in values]
        raw = b"".join(len(each).to_bytes(4, "little") + each for each in encoded)
    else:
        raw = np.array(values, DTYPES[datatype]).tobytes()
    async with replica(FunctionModel(signature, echo)) as client:
        answer = await client.post(INFER, json=rows(*values, datatype=datatype))
        assert read(answer) == {"X": values}
        wish = {"name": "X", "parameters": {"binary_data": True}}
        tensor = {"name": "X", "shape": [2], "datatype": datatype}
        tensor["parameters"] = {"binary_data_size": len(raw)}
        content, headers = binary({"inputs": [tensor], "outputs": [wish]}, raw)
        answer = await client.post(INFER, content=content, headers=headers)
        assert read(answer) == {"X": raw}


@looped
async def test_a_request_without_rows_gets_a_result_without_rows() -> None:
    def refuses_none(inputs: Any) -> Any:
        assert len(inputs["X"]), "a minimum of 1 is required"
        return sums(inputs)

    async with replica(FunctionModel(THREE, refuses_none)) as client:
        tensor = {"name": "X", "shape": [0, 3], "datatype": "FP32", "data": []}
        answer = await client.post(INFER, json={"inputs": [tensor]})
        assert read(answer) == {"sum": []}
        answer = await client.post("/services/delay/invocations", json={"instances": []})
        assert answer.json() == {"predictions": []}


@pytest.mark.parametrize(
    ("tensor", "reason"),
    [
        ({"shape": [1, 7], "data": [0] * 7}, "FP32 [-1, 3], not FP32 [1, 7]"),
        ({"shape": [3], "data": [1, 2, 3]}, "FP32 [-1, 3], not FP32 [3]"),
        ({"datatype": "FP64"}, "FP32 [-1, 3], not FP64 [1, 3]"),
        ({"datatype": "FP31"}, "there is no datatype 'FP31'"),
        ({"name": "Y"}, "'X' is missing"),
        ({"data": ["1", "2", "3"]}, "its values are not FP32"),
        ({"data": [1, 2]}, "needs 3 values, and it has 2"),
        ({"data": [[1, 2], [3]]}, "its values are not FP32"),
        ({"shape": [1, -3]}, "Expected `int` >= 0"),
        ({"parameters": {"binary_data_size": 12}}, "0 bytes are left"),
    ],
)
@looped
async def test_a_wrong_request_is_refused_and_not_computed(
    tensor: dict[str, Any], reason: str
) -> None:
    model = FunctionModel(THREE, sums)
    right = {"name": "X", "shape": [1, 3], "datatype": "FP32", "data": [1, 2, 3]}
    async with replica(model) as client:
        answer = await client.post(INFER, json={"inputs": [{**right, **tensor}]})
        assert answer.status_code == 400
        assert reason in answer.json()["error"]
        answer = await client.post(INFER, json={"inputs": [right], "outputs": [{"name": "mean"}]})
        assert answer.json() == {"error": "there is no output 'mean': the model returns sum"}
        assert answer.status_code == 400
    assert model.calls == []


@looped
async def test_numbers_are_never_cut_to_fit() -> None:
    signature = Signature((Tensor("X", "INT8", (-1,)),))
    async with replica(FunctionModel(signature, echo)) as client:
        for value in (1.5, 128, True, None, "1"):
            answer = await client.post(INFER, json=rows(value, datatype="INT8"))
            assert answer.status_code == 400, value


TABLE = Signature((Tensor("distance", "FP64", (-1,)), Tensor("carrier", "BYTES", (-1,))))


@pytest.mark.parametrize(
    "body",
    [
        {"dataframe_split": {"columns": ["carrier", "distance"], "data": [["UA", 1], ["B6", 2.5]]}},
        {"dataframe_records":
         [{"distance": 1, "carrier": "UA"}, {"distance": 2.5, "carrier": "B6"}]},
        {"instances": [{"distance": 1, "carrier": "UA"}, {"distance": 2.5, "carrier": "B6"}]},
        {"inputs": {"distance": [1, 2.5], "carrier": ["UA", "B6"]}},
    ],
)  # fmt: skip
@looped
async def test_invocations_take_the_four_forms_of_mlflow(body: dict[str, Any]) -> None:
    async with replica(FunctionModel(TABLE, echo)) as client:
        answer = await client.post("/services/delay/invocations", json=body)
        expected = [{"distance": 1.0, "carrier": "UA"}, {"distance": 2.5, "carrier": "B6"}]
        assert answer.json() == {"predictions": expected}


@looped
async def test_invocations_of_a_matrix() -> None:
    async with replica(FunctionModel(THREE, sums)) as client:
        for body in (
            {"dataframe_split": {"columns": ["a", "b", "c"], "data": [[1, 2, 3], [4, 5, 6]]}},
            {"dataframe_records": [{"a": 1, "b": 2, "c": 3}, {"c": 6, "b": 5, "a": 4}]},
            {"instances": [[1, 2, 3], [4, 5, 6]]},
            {"inputs": [[1, 2, 3], [4, 5, 6]]},
        ):
            answer = await client.post("/services/delay/invocations", json=body)
            assert answer.json() == {"predictions": [6.0, 15.0]}
        for wrong in ({}, [], {"instances": 1}, {"inputs": [[1, 2]]}, {"dataframe_split": {}}):
            answer = await client.post("/services/delay/invocations", json=wrong)
            assert answer.status_code == 400, wrong


@looped
async def test_a_model_without_signature_gets_what_the_request_names() -> None:
    async with replica(FunctionModel(None, echo)) as client:
        for body in (
            {"dataframe_split": {"columns": ["a", "b"], "data": [[1, "x"], [2, "y"]]}},
            {"dataframe_records": [{"a": 1, "b": "x"}, {"a": 2, "b": "y"}]},
            {"inputs": {"a": [1, 2], "b": ["x", "y"]}},
        ):
            answer = await client.post("/services/delay/invocations", json=body)
            assert answer.json() == {"predictions": [{"a": 1, "b": "x"}, {"a": 2, "b": "y"}]}
        body = {"dataframe_records": [{"a": None}, {"a": 2}]}
        answer = await client.post("/services/delay/invocations", json=body)
        assert answer.json() == {"predictions": [None, 2.0]}
        answer = await client.post("/services/delay/invocations", json={"inputs": [1]})
        assert answer.status_code == 400
        answer = await client.post(INFER, json=rows(1, 2, datatype="INT8"))
        assert read(answer) == {"X": [1, 2]}


@looped
async def test_paths_of_the_protocol() -> None:
    async with replica(FunctionModel(THREE, sums)) as client:
        for prefix in ("", "/services/delay"):
            for path in ("", "/health/live", "/health/ready", "/models/delay/ready"):
                assert (await client.get(f"{prefix}/v2{path}")).status_code == 200
            about = (await client.get(f"{prefix}/v2/models/delay/versions/3")).json()
            assert about["versions"] == ["3"]
            assert about["inputs"] == [{"name": "X", "datatype": "FP32", "shape": [-1, 3]}]
            for path in ("/models/other", "/models/other/ready", "/models/delay/versions/2/ready"):
                answer = await client.get(f"{prefix}/v2{path}")
                assert answer.status_code == 404
                assert "this is delay, version 3" in answer.json()["error"]
            (state,) = (await client.post(f"{prefix}/v2/repository/index")).json()
            assert (state["name"], state["state"]) == ("delay", "READY")
            answer = await client.post(f"{prefix}/v2/repository/models/delay/unload")
            assert answer.status_code == 400
        for name in ("ready", "ping", "metrics", ""):
            assert (await client.get(f"/services/delay/{name}")).status_code == 200
        for wrong, allowed in (
            (await client.get(INFER), "POST"),
            (await client.post("/services/delay/ready"), "GET, HEAD"),
        ):
            assert (wrong.status_code, wrong.headers["allow"]) == (405, allowed)
        assert (await client.head("/services/delay/ready")).content == b""


@looped
async def test_compressed_requests() -> None:
    content = gzip.compress(json.dumps(rows([1, 2, 3])).encode())
    async with replica(FunctionModel(THREE, sums)) as client:
        headers = {"Content-Encoding": "gzip"}
        assert read(await client.post(INFER, content=content, headers=headers)) == {"sum": [6]}
        answer = await client.post(INFER, content=content[:-9], headers=headers)
        assert answer.status_code == 400
        bomb = gzip.compress(bytes(17 << 20))
        answer = await client.post(INFER, content=bomb, headers=headers)
        assert answer.status_code == 400
        assert "more than 16 MiB" in answer.json()["error"]
