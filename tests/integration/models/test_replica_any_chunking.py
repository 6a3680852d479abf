"""Whatever the pieces in which requests arrive at a replica, the answers come in their order."""

from __future__ import annotations

import asyncio
import json
import random

import pytest

from tests.integration.services.test_gateway_any_chunking import chunked, cut
from tests.support.looped import looped
from tests.support.processes.gateway_ground import read_message
from tests.support.processes.replica_ground import (
    INFER,
    SECRET,
    THREE,
    FunctionModel,
    replica,
    rows,
    sums,
)


def make_request(number: int, chance: random.Random) -> bytes:
    """Returns a request for the sum `number`, or one for the health of the replica if that is 0."""
    head = f"Host: a\r\nGrampus-Secret: {SECRET}\r\n"
    if not number:
        return f"GET /services/delay/ready HTTP/1.1\r\n{head}\r\n".encode()
    head = f"POST {INFER} HTTP/1.1\r\n{head}"
    body = json.dumps(rows([number, 0, 0])).encode()
    if chance.random() < 0.3:
        return f"{head}Transfer-Encoding: chunked\r\n\r\n".encode() + chunked(body, chance)
    return f"{head}Content-Length: {len(body)}\r\n\r\n".encode() + body


@pytest.mark.parametrize("seed", range(10))
def test_answers_come_in_the_order_of_the_requests(seed: int) -> None:
    chance = random.Random(seed)
    # More than are read ahead of the answers.
    numbers = [chance.choice([0, 1, 2, 300]) for _ in range(40)]

    @looped
    async def test() -> None:
        async with replica(FunctionModel(THREE, sums)) as client:
            host, _, port = client.base_url.netloc.decode().partition(":")
            reader, writer = await asyncio.open_connection(host, int(port))
            requests = [make_request(number, chance) for number in numbers]

            async def send() -> None:
                for piece in cut(b"".join(requests), chance) if seed % 2 else requests:
                    writer.write(piece)
                    await writer.drain()
                    await asyncio.sleep(0)

            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(send())
                for number in numbers:
                    got = await read_message(reader)
                    assert got.status == 200, got.body
                    if number:
                        assert json.loads(got.body)["outputs"][0]["data"] == [number]
            writer.close()

    test()
