"""What the Python client of KServe sends, byte for byte, and what it needs in the answers.

The client itself brings half a gigabyte of packages, some of which Grampus cannot have beside it.
These are its requests: `kserve` 0.21, `InferenceRESTClient` with the protocol `v2`.
"""

from __future__ import annotations

import asyncio

import msgspec
import pytest

from tests.support.looped import looped_within as within
from tests.support.processes.gateway_ground import Received, read_message
from tests.support.processes.replica_ground import SECRET, THREE, FunctionModel, replica, sums

pytestmark = pytest.mark.serving
_COMMON = (
    "Host: 127.0.0.1:8472\r\nAccept: */*\r\nAccept-Encoding: gzip, deflate\r\n"
    f"Connection: keep-alive\r\nUser-Agent: python-httpx/0.29.0\r\nGrampus-Secret: {SECRET}\r\n"
)
_BINARY = (
    b'{"id":"7","model_name":"delay","inputs":[{"name":"X","shape":[2,3],"datatype":"FP32",'
    b'"parameters":{"binary_data_size":24}}]}'
    b"\0\0\0\0\0\0\x80?\0\0\0@\0\0@@\0\0\x80@\0\0\xa0@"
)
_JSON = (
    b'{"id":"7","model_name":"delay","inputs":[{"name":"X","shape":[2,3],"datatype":"FP32",'
    b'"data":[0.0,1.0,2.0,3.0,4.0,5.0]}]}'
)
_BINARY_HEADERS = (
    "inference-header-content-length: 124\r\ncontent-type: application/octet-stream\r\n"
    "Content-Length: 148\r\n"
)
_JSON_HEADERS = "content-type: application/json\r\nContent-Length: 120\r\n"


async def ask(
    reader: asyncio.StreamReader, writer: asyncio.StreamWriter, first: str, more: str, body: bytes
) -> Received:
    writer.write(f"{first} HTTP/1.1\r\n{_COMMON}{more}\r\n".encode() + body)
    return await read_message(reader)


@within(30)
async def test_requests_of_the_kserve_client() -> None:
    async with replica(FunctionModel(THREE, sums)) as own:
        url = own.base_url
        reader, writer = await asyncio.open_connection(url.host, url.port)
        for path, said in (
            ("/v2/health/live", {"live": True}),
            ("/v2/health/ready", {"ready": True}),
            ("/v2/models/delay/ready", {"name": "delay", "ready": True}),
        ):
            got = await ask(reader, writer, f"GET {path}", "", b"")
            assert (got.status, msgspec.json.decode(got.body)) == (200, said)
        for more, body in ((_BINARY_HEADERS, _BINARY), (_JSON_HEADERS, _JSON)):
            got = await ask(reader, writer, "POST /v2/models/delay/infer", more, body)
            # The client reads the length of the JSON from this header if it is there.
            assert "inference-header-content-length" not in got.headers
            assert (got.status, got.headers["content-type"]) == (200, "application/json")
            assert msgspec.json.decode(got.body) == {
                "model_name": "delay", "model_version": "3", "id": "7",
                "outputs": [
                    {"name": "sum", "datatype": "FP32", "shape": [2], "data": [3.0, 12.0]}
                ],
            }  # fmt: skip
        wrong = _JSON.replace(b"FP32", b"FP64")
        got = await ask(reader, writer, "POST /v2/models/delay/infer", _JSON_HEADERS, wrong)
        # It shows `error` if the type of the answer is exactly this one.
        assert (got.status, got.headers["content-type"]) == (400, "application/json")
        assert "FP32 [-1, 3]" in msgspec.json.decode(got.body)["error"]
        writer.close()
