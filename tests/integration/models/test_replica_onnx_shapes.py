"""ONNX models with scalars, fixed and dynamic axes give what onnxruntime gives."""

import asyncio

import numpy as np
import onnxruntime
import pytest

from grampus.domain.model import Manifest, ModelFile, ModelFormat
from grampus.serving.warm_up import make_zeros, mixes_rows
from grampus.tasks.models.loaders.onnx import OnnxModel
from grampus.tasks.models.model import ModelFolder
from grampus.tasks.models.tensors import datatype_of
from grampus.tasks.scoring.faults import RowFault
from grampus.tasks.scoring.prediction import predict_rows
from tests.support.looped import looped
from tests.support.processes.replica_ground import INFER, replica
from tests.support.samples.onnx_models import FP32, INT64, graph_onnx, linear_onnx

ROWS = (FP32, ["n", 2])
X = np.array([[1, 2], [3, 5], [7, 11]], np.float32)


def times(scale):
    return graph_onnx([("Mul", ["x", "s"], ["y"])], {"x": ROWS, "s": (FP32, scale)}, {"y": ROWS})


PAIRS = graph_onnx(
    [("Gemm", ["x", "s"], ["y"], {"transB": 1})],
    {"x": ROWS, "s": (FP32, ["m", 2])},
    {"y": (FP32, ["n", "m"])},
)
TOKENS = graph_onnx(
    [("Gather", ["table", "ids"], ["e"]), ("Mul", ["e", "mask"], ["y"])],
    {"ids": (INT64, ["n", "length"]), "mask": (FP32, ["n", "length"])},
    {"y": (FP32, ["n", "length"])},
    {"table": [0.5, 1.5, 2.5]},
)
SEQUENCE = graph_onnx([("Softmax", ["x"], ["y"], {"axis": 0})], {"x": ROWS}, {"y": ROWS})
QUANTIZED = graph_onnx(
    [
        ("DynamicQuantizeLinear", ["x"], ["q", "s", "z"]),
        ("DequantizeLinear", ["q", "s", "z"], ["y"]),
    ],
    {"x": ROWS},
    {"y": ROWS},
)


def opened(folder, content):
    (folder / "files").mkdir()
    (folder / "files" / "m.onnx").write_bytes(content)
    manifest = Manifest(ModelFormat.ONNX, (ModelFile("m.onnx", len(content), ()),), "m.onnx")
    return OnnxModel(ModelFolder(folder, manifest), 1)


def expected(content, inputs):
    return onnxruntime.InferenceSession(content).run(None, inputs)[0]


def request(inputs):
    return {
        "inputs": [
            {"name": name, "shape": a.shape, "datatype": datatype_of(a.dtype), "data": a.tolist()}
            for name, a in inputs.items()
        ]
    }


@pytest.mark.parametrize(
    ("content", "inputs"),
    [
        pytest.param(times([]), {"x": X, "s": np.array(2, np.float32)}, id="scalar"),
        pytest.param(times([]), {"x": X, "s": np.array(0, np.float32)}, id="zero"),
        pytest.param(times([1]), {"x": X, "s": X[0, 1:]}, id="one"),
        pytest.param(times([2]), {"x": X, "s": X[1]}, id="vector"),
        pytest.param(times(["n", 2]), {"x": X, "s": X[:1]}, id="broadcast"),
        pytest.param(PAIRS, {"x": X, "s": X[:2]}, id="pairs"),
        pytest.param(TOKENS, {"ids": np.array([[2, 0]]), "mask": X[:1]}, id="tokens"),
    ],
)
@looped
async def test_each_input_has_its_own_shape(tmp_path, content, inputs):
    wanted = expected(content, inputs)
    async with replica(opened(tmp_path, content), kind=ModelFormat.ONNX) as client:
        answer = await client.post(INFER, json=request(inputs))
        assert answer.json()["outputs"][0]["data"] == wanted.ravel().tolist()
        body = {"inputs": {name: each.tolist() for name, each in inputs.items()}}
        answer = await client.post("/services/delay/invocations", json=body)
        assert answer.json()["predictions"] == wanted.tolist()


def test_a_scalar_may_be_a_column_of_a_table(tmp_path):
    model = opened(tmp_path, times([]))
    scale = np.array([2, 3, 2], np.float32)
    assert model.predict({"x": X, "s": scale})["y"].tolist() == (X * scale[:, None]).tolist()
    assert model.predict({"x": X, "s": scale[:1]})["y"].tolist() == (X * 2).tolist()


@pytest.mark.parametrize(
    ("content", "inputs", "text"),
    [
        pytest.param(times([]), {"x": X, "s": X[0]}, "one for each row", id="scalar"),
        pytest.param(times(["n", 2]), {"x": X, "s": X[:2]}, "number of rows", id="rows"),
        pytest.param(TOKENS, {"ids": np.array([[9, 0]]), "mask": X[:1]}, "out of", id="token"),
        pytest.param(TOKENS, {"ids": np.array([[1, 0, 1]]), "mask": X[:1]}, "length", id="axis"),
    ],
)
@looped
async def test_inputs_that_do_not_fit_are_the_fault_of_the_client(tmp_path, content, inputs, text):
    async with replica(opened(tmp_path, content), kind=ModelFormat.ONNX) as client:
        answer = await client.post(INFER, json=request(inputs))
    assert answer.status_code == 400
    assert text in answer.json()["error"]


@pytest.mark.parametrize("content", [SEQUENCE, QUANTIZED], ids=["sequence", "quantized"])
@looped
async def test_requests_do_not_influence_each_other(tmp_path, content):
    asked = [{"x": X / number} for number in range(1, 17)]
    async with replica(opened(tmp_path, content), kind=ModelFormat.ONNX) as client:
        answers = await asyncio.gather(*(client.post(INFER, json=request(each)) for each in asked))
    for inputs, answer in zip(asked, answers, strict=True):
        assert answer.json()["outputs"][0]["data"] == expected(content, inputs).ravel().tolist()


@pytest.mark.parametrize(
    "content", [linear_onnx([[1, 2], [3, 4]], [1, 1]), TOKENS], ids=["linear", "tokens"]
)
def test_other_models_keep_their_batches(tmp_path, content):
    model = opened(tmp_path, content)
    assert not mixes_rows(model, make_zeros(model.signature, open_size=8))


def test_a_column_is_not_taken_for_a_fixed_vector(tmp_path):
    with pytest.raises(RowFault, match="'s' has a fixed size"):
        predict_rows(opened(tmp_path, times([2])), {"x": X[:2], "s": X[0]}, 2, 100)


TEXTS = (8, ["n"])
ECHO = graph_onnx([("Identity", ["t"], ["y"])], {"t": TEXTS, "x": (FP32, ["n"])}, {"y": TEXTS})


@looped
async def test_a_missing_text_never_becomes_the_text_none(tmp_path):
    model, path = opened(tmp_path, ECHO), "/services/delay/invocations"
    model.strict = True
    async with replica(model, kind=ModelFormat.ONNX) as client:
        csv = {"Content-Type": "text/csv"}
        answer = await client.post(path, content="t,x\n,1\nNA,2\n", headers=csv)
        assert answer.json() == {"predictions": ["", "NA"]}
        answer = await client.post(path, json={"inputs": {"t": [None], "x": [1]}})
        assert answer.status_code == 400
        assert "no missing texts" in answer.text


@looped
async def test_single_values_are_repeated_within_limits(tmp_path):
    async with replica(opened(tmp_path, ECHO), kind=ModelFormat.ONNX) as client:

        async def ask(text, rows):
            body = {"inputs": {"t": text, "x": [0] * rows}}
            return await client.post("/services/delay/invocations", json=body)

        assert (await ask("a", 5000)).json() == {"predictions": ["a"] * 5000}
        assert (await ask("a" * 20_000, 1000)).status_code == 413
        assert (await ask("a", 200_000)).status_code == 413
