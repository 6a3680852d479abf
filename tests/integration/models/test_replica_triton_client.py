"""The client of NVIDIA Triton, which many use for the Open Inference Protocol, asks a replica."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from typing import Any

import numpy as np
import pytest

from grampus.domain.model import Signature, Tensor
from grampus.tasks.models.tensors import Array
from tests.support.looped import looped_within
from tests.support.processes.replica_ground import SECRET, THREE, FunctionModel, replica, sums

pytestmark = pytest.mark.triton


def headers() -> dict[str, str]:
    """The client changes the headers that it gets."""
    return {"Grampus-Secret": SECRET}


EACH = Signature(
    (
        Tensor("half", "FP16", (-1, 2)),
        Tensor("text", "BYTES", (-1,)),
        Tensor("flag", "BOOL", (-1,)),
    )
)


def asked(model: FunctionModel, ask: Callable[[Any, Any], None]) -> None:
    """Calls `ask` with the module and a client that is connected to a replica of the model."""

    @looped_within(60)
    async def run() -> None:
        import tritonclient.http as triton

        def work(address: str) -> None:
            with triton.InferenceServerClient(address, concurrency=4) as client:
                ask(triton, client)

        async with replica(model) as own:
            await asyncio.to_thread(work, own.base_url.netloc.decode())

    run()


def make_input(triton: Any, name: str, values: Array, datatype: str, binary: bool = True) -> Any:
    made = triton.InferInput(name, list(values.shape), datatype)
    made.set_data_from_numpy(values, binary_data=binary)
    return made


def test_state_and_metadata() -> None:
    def ask(triton: Any, client: Any) -> None:
        assert client.is_server_live(headers=headers())
        assert client.is_server_ready(headers=headers())
        assert client.is_model_ready("delay", headers=headers())
        assert client.is_model_ready("delay", "3", headers=headers())
        assert not client.is_model_ready("other", headers=headers())
        assert "binary_tensor_data" in client.get_server_metadata(headers=headers())["extensions"]
        about = client.get_model_metadata("delay", headers=headers())
        assert about["inputs"] == [{"name": "X", "datatype": "FP32", "shape": [-1, 3]}]
        assert client.get_model_repository_index(headers=headers())[0]["state"] == "READY"
        with pytest.raises(triton.InferenceServerException, match="versions change by updates"):
            client.unload_model("delay", headers=headers())

    asked(FunctionModel(THREE, sums), ask)


def test_json_and_binary_agree() -> None:
    def ask(triton: Any, client: Any) -> None:
        x = np.arange(6, dtype=np.float32).reshape(2, 3)
        for binary in (True, False):
            made = make_input(triton, "X", x, "FP32", binary)
            for wish in (None, True, False):
                outputs = wish is not None and [
                    triton.InferRequestedOutput("sum", binary_data=wish)
                ]
                got = client.infer(
                    "delay", [made], outputs=outputs or None, request_id="7", headers=headers()
                )
                assert got.as_numpy("sum").tolist() == [3, 12]
                assert got.get_response()["id"] == "7"
            for algorithm in ("gzip", "deflate"):
                got = client.infer(
                    "delay", [made], headers=headers(), request_compression_algorithm=algorithm
                )
                assert got.as_numpy("sum").tolist() == [3, 12]
        waiting = [client.async_infer("delay", [made], headers=headers()) for _ in range(20)]
        assert all(w.get_result().as_numpy("sum").tolist() == [3, 12] for w in waiting)
        wrong = make_input(triton, "X", np.zeros((1, 7), np.float32), "FP32")
        with pytest.raises(triton.InferenceServerException, match=r"FP32 \[-1, 3\]") as failure:
            client.infer("delay", [wrong], headers=headers())
        assert failure.value.status() == "400"

    asked(FunctionModel(THREE, sums), ask)


@pytest.mark.parametrize("rows", [0, 2])
def test_halves_texts_and_flags(rows: int) -> None:
    def answer(inputs: Mapping[str, Array]) -> dict[str, Array]:
        assert len(inputs["half"]), "many models refuse inputs without rows"
        return dict(inputs)

    def ask(triton: Any, client: Any) -> None:
        half = np.array([[0.5, 1], [2, -3]], np.float16)[:rows]
        text = np.array(["für", "alle"], np.object_)[:rows]
        flag = np.array([True, False])[:rows]
        inputs = [
            make_input(triton, "half", half, "FP16"),
            make_input(triton, "text", text, "BYTES"),
            make_input(triton, "flag", flag, "BOOL"),
        ]
        got = client.infer("delay", inputs, headers=headers())
        assert got.as_numpy("half").tolist() == half.tolist()
        assert [each.decode() for each in got.as_numpy("text")] == text.tolist()
        assert got.as_numpy("flag").tolist() == flag.tolist()

    asked(FunctionModel(EACH, answer), ask)
