"""Whatever the pieces in which requests and answers arrive, each request gets its own answer."""

from __future__ import annotations

import asyncio
import random

import pytest

from tests.support.looped import gateway_looped as looped
from tests.support.processes.gateway_ground import (
    Received,
    Service,
    answer,
    bearer,
    gateway,
    raw,
    read_message,
)


def cut(data: bytes, chance: random.Random) -> list[bytes]:
    """Returns the data in pieces, often in one."""
    at = sorted(chance.sample(range(len(data) + 1), min(len(data), chance.choice([0, 0, 1, 5]))))
    return [data[a:b] for a, b in zip([0, *at], [*at, len(data)], strict=True) if a < b]


def chunked(body: bytes, chance: random.Random) -> bytes:
    return b"".join(b"%x\r\n%b\r\n" % (len(p), p) for p in cut(body, chance)) + b"0\r\n\r\n"


def make_request(number: int, service: str, chance: random.Random) -> tuple[bytes, bytes]:
    """Returns a request, and the body of its answer."""
    path = f"/services/{service}/{number}"
    body = chance.randbytes(chance.choice([0, 1, 100, 40_000]))
    match chance.choice(["GET", "GET", "GET", "length", "chunks"]):
        case "GET":
            return raw(f"GET {path}", bearer(service)), f"{service} GET {path} ".encode()
        case "length":
            head = raw(f"POST {path}", bearer(service), f"Content-Length: {len(body)}")
            data = head + body
        case _:
            head = raw(f"POST {path}", bearer(service), "Transfer-Encoding: chunked")
            data = head + chunked(body, chance)
    return data, f"{service} POST {path} ".encode() + body


@pytest.mark.parametrize("seed", range(12))
def test_each_request_gets_its_own_answer(seed: int) -> None:
    chance = random.Random(seed)

    def make_service(name: str) -> Service:
        async def serve(got: Received, _: object, writer: asyncio.StreamWriter) -> None:
            method, path, _ = got.first.split(" ")
            body = f"{name} {method} {path} ".encode() + got.body
            if chance.random() < 0.5:
                data = answer(body, "X-Y: z")
            else:
                head = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n"
                data = head + chunked(body, chance)
            for piece in cut(data, chance):
                writer.write(piece)
                await asyncio.sleep(0)

        return Service(name, serve)

    @looped
    async def test() -> None:
        async with gateway() as ground:
            await ground.add(*map(make_service, ("one", "two")))
            requests = [
                make_request(number, chance.choice(["one", "two"]), chance) for number in range(25)
            ]
            reader, writer = await ground.connect()

            async def send() -> None:
                data = b"".join(request for request, _ in requests)
                for piece in cut(data, chance) if seed % 2 else [each for each, _ in requests]:
                    writer.write(piece)
                    await writer.drain()
                    await asyncio.sleep(0)

            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(send())
                for _, expected in requests:
                    got = await read_message(reader)
                    assert got.status == 200
                    assert got.body == expected

    test()
