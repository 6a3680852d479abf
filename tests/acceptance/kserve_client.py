"""Asks a service with the client of KServe: `kserve_client.py URL NAME`, with the token in the
variable AUTHORIZATION.

The module `kserve` imports a whole server, and a client of Kubernetes. The client needs neither, so
an empty module with the same folder takes its place.
"""

from __future__ import annotations

import asyncio
import json
import os
import sys
import types
from importlib.util import find_spec
from typing import Any

import numpy as np


def client_module() -> Any:
    found = find_spec("kserve")
    assert found is not None
    module = types.ModuleType("kserve")
    module.__path__ = list(found.submodule_search_locations or ())
    sys.modules["kserve"] = module
    from kserve import inference_client

    return inference_client


async def ask(url: str, name: str, headers: dict[str, str]) -> None:
    kserve = client_module()
    from kserve.protocol.infer_type import InferInput

    client = kserve.InferenceRESTClient(kserve.RESTConfig(protocol="v2"))
    ready = [
        await client.is_server_live(url, headers=headers),
        await client.is_server_ready(url, headers=headers),
        await client.is_model_ready(url, name, headers=headers),
    ]

    async def infer(model: str, rows: int, binary: bool, url: str = url) -> Any:
        values = np.arange(2 * rows, dtype=np.float32).reshape(rows, 2)
        given = InferInput("X", [*values.shape], "FP32")
        given.set_data_from_numpy(values, binary_data=binary)
        request = kserve.InferRequest(model, [given], request_id="7")
        try:
            answer = await client.infer(url, request, model_name=model, headers=dict(headers))
        except Exception as error:
            return str(error)
        return [answer.id, answer.outputs[0].name, answer.outputs[0].as_numpy().tolist()]

    answers = [await infer(name, 2, binary) for binary in (True, False)]
    answers.append(await infer(f"{name}/versions/1", 2, False))
    unknown, lost = await infer("none", 1, True), await infer(name, 1, True, f"{url}/v1")
    print(json.dumps({"ready": ready, "answers": answers, "unknown": unknown, "lost": lost}))


if __name__ == "__main__":
    asyncio.run(ask(*sys.argv[1:3], {"Authorization": os.environ["AUTHORIZATION"]}))
