"""Model services at the gateway: paths of the inference protocol, updates in steps, deadlines."""

from __future__ import annotations

import asyncio
import json
import time
from functools import partial
from unittest.mock import Mock

import pytest

from grampus.domain.datasets.records import MAX_BODY_BYTES
from grampus.gateway.connections import exchange
from grampus.gateway.core import silence
from grampus.gateway.core.recent_requests import MAX_ALL_BYTES, RecentRequests, room_for_each
from tests.support.looped import gateway_looped as looped
from tests.support.processes.gateway_ground import (
    Ground,
    Handler,
    Received,
    Service,
    answer,
    bearer,
    gateway,
    until,
)

MODEL = f"/v2/models/delay/infer\n{bearer('delay')}"


def says(status: str, *, chunked: bool = False) -> Handler:
    async def serve(got: Received, _: object, writer: asyncio.StreamWriter) -> None:
        if chunked:
            writer.write(f"HTTP/1.1 {status}\r\nTransfer-Encoding: chunked\r\n\r\n".encode())
            await asyncio.sleep(0.01)
            writer.write(b"2\r\nno\r\n0\r\n\r\n")
        else:
            writer.write(answer(b"no", "Retry-After: 3", status=status))

    return serve


async def lose(got: Received, _: object, writer: asyncio.StreamWriter) -> None:
    writer.transport.abort()


@looped
async def test_paths_of_a_model_reach_its_service_unchanged() -> None:
    async with gateway() as ground:
        await ground.add(old := Service("delay"), new := Service("next"), Service("other"))
        ground.router.replace([
            old.view(model=3, strip_path=True),
            new.view(workflow="delay", version=2, model=4, share=0),
        ])  # fmt: skip
        for path in ("/v2/models/delay", "/v2/models/delay/infer?a=b", "/v2/models/delay/ready"):
            got = await ground.ask(f"POST {path}\n{bearer('delay')}", b"abc")
            assert got.body == f"delay POST {path} HTTP/1.1 abc".encode()
        path = "/v2/models/delay/versions/4/infer"
        assert (await ground.ask(f"GET {path}\n{bearer('delay')}")).body.startswith(b"next GET")


@looped
async def test_what_the_gateway_says_of_models() -> None:
    async with gateway() as ground:
        await ground.add(model := Service("delay"), plain := Service("plain"))
        views = [model.view(model=3), plain.view()]
        ground.router.replace(views, {"delay": 1, "plain": 1, "starts": 1, "stopped": None})

        async def ask(request: str, service: str = "delay") -> tuple[int, object]:
            got = await ground.ask(f"{request}\n{bearer(service)}\nAccept: text/html")
            assert got.headers["content-type"] == "application/json"
            return got.status, json.loads(got.body)

        status, about = await ask("GET /v2", "plain")
        assert (status, about["name"]) == (200, "grampus")  # type: ignore[index]
        assert await ask("GET /v2/health/live") == (200, {"live": True})
        assert await ask("GET /v2/health/ready") == (200, {"ready": True})
        served = [{"name": "delay", "version": "3", "state": "READY", "reason": ""}]
        assert await ask("POST /v2/repository/index") == (200, served)
        for path, expected, text in (
            ("GET /v2/models/none/ready", 404, "There is no model none"),
            ("GET /v2/models/delay/versions/9", 404, "delay has no version 9"),
            ("GET /v2/repository/index", 405, "POST"),
            ("POST /v2/repository/models/delay/load", 400, "grampus service apply"),
            ("GET /v2/other", 404, "/v2/models/NAME"),
        ):
            status, said = await ask(path)
            assert status == expected
            assert text in said["error"]  # type: ignore[index]
        assert (await ask("GET /v2/models/starts/ready", "starts"))[0] == 503
        assert (await ask("GET /v2/models/stopped/ready", "stopped"))[0] == 503
        # What exists needs its own token.
        assert (await ask("GET /v2/models/plain/ready"))[0] == 401
        assert (await ground.ask("GET /v2")).status == 401
        assert (await ground.ask("GET /v2/health/live")).status == 200
        assert (await ground.ask("GET /v2/health/ready")).status == 200
        assert not model.requests


async def update(ground: Ground, handler: Handler, *, repeat: bool = True) -> Service:
    """Begins an update of which the next version gets nearly everything."""
    await ground.add(live := Service("delay"), worse := Service("next", handler))
    both = {"workflow": "delay", "repeat": repeat}
    ground.router.replace([live.view(**both), worse.view(**both, version=2, share=99)])
    return worse


@pytest.mark.parametrize(
    "handler", [says("500 No"), says("503 No", chunked=True), lose], ids=["500", "chunks", "lost"]
)
def test_no_client_sees_that_the_next_version_fails(handler: Handler) -> None:
    @looped
    async def test() -> None:
        async with gateway() as ground:
            worse = await update(ground, handler)
            for _ in range(20):
                assert (await ground.ask(f"POST {MODEL}", b"abc")).body.startswith(b"delay POST")
            counts = {
                each.version: each
                for each in ground.router.endpoints.counts()
                if each.service == "delay"
            }
        failed = len(worse.requests)
        assert failed >= 18
        assert (counts[2].requests, counts[2].failed, counts[2].repeated) == (failed,) * 3
        assert (counts[1].requests, counts[1].failed, counts[1].waiting) == (20, 0, 0)

    test()


@pytest.mark.parametrize("repeat", [True, False])
@pytest.mark.parametrize(
    "more", ["Retry-After: 3", "Keep-Alive: timeout=5"], ids=["plain", "parsed"]
)
def test_a_bug_of_grampus_is_no_failure_of_the_version(repeat: bool, more: str) -> None:
    async def serve(got: Received, _: object, writer: asyncio.StreamWriter) -> None:
        writer.write(answer(b"no", "Grampus-Fault: grampus", more, status="500 No"))

    @looped
    async def test() -> None:
        async with gateway() as ground:
            worse = await update(ground, serve, repeat=repeat)
            statuses = {(await ground.ask(f"POST {MODEL}", b"abc")).status for _ in range(10)}
            (counts,) = (each for each in ground.router.endpoints.counts() if each.version == 2)
        assert (500 in statuses) is not repeat
        assert (counts.failed, counts.refused) == (0, len(worse.requests))

    test()


@pytest.mark.parametrize("leaves", [False, True], ids=["waits", "leaves"])
def test_a_next_version_that_never_answers_has_failed(
    leaves: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(exchange, "MIN_LEFT_S" if leaves else "MIN_OVERDUE_S", 0.2)

    async def hang(got: Received, _: object, writer: asyncio.StreamWriter) -> None:
        if "/live" in got.first:  # It computes, as far as anybody can tell.
            writer.write(answer(b"{}"))
        else:
            await asyncio.sleep(60)

    @looped
    async def test() -> None:
        async with gateway() as ground:
            await ground.add(live := Service("delay"), worse := Service("next", hang))
            both = {"workflow": "delay", "repeat": True}
            ground.router.replace([live.view(**both, model=1)])
            for _ in range(5):  # The time that the live version needs has to be known.
                await ground.ask(f"POST {MODEL}", b"abc")
            ground.router.replace(
                [live.view(**both, model=1), worse.view(**both, model=2, version=2, share=99)]
            )
            while not worse.requests:
                asking = asyncio.create_task(ground.ask(f"POST {MODEL}", b"abc"))
                if leaves:
                    await asyncio.wait([asking], timeout=1)
                    asking.cancel()
                else:
                    assert (await asking).body.startswith(b"delay POST")

            def failed() -> int:
                counts = {each.version: each for each in ground.router.endpoints.counts()}
                return counts[2].failed if 2 in counts else 0

            await until(lambda: failed() == 1)

    test()


def test_a_rejected_version_loses_what_it_does_not_answer(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(exchange, "MIN_OVERDUE_S", 0.5)

    async def hang(got: Received, _: object, writer: asyncio.StreamWriter) -> None:
        if "/live" in got.first:
            writer.write(answer(b"{}"))
        else:
            await asyncio.sleep(60)

    @looped
    async def test() -> None:
        async with gateway() as ground:
            await ground.add(live := Service("delay"), worse := Service("next", hang))
            both = {"workflow": "delay", "repeat": True}
            first = live.view(**both, model=1)
            ground.router.replace([first])
            await ground.ask(f"POST {MODEL}", b"abc")
            ground.router.replace([first, worse.view(**both, model=2, version=2, share=99)])
            asked = [asyncio.create_task(ground.ask(f"POST {MODEL}", b"abc")) for _ in range(5)]
            await until(lambda: worse.requests)
            ground.router.replace([first])
            assert {(await each).body[:5] for each in asked} == {b"delay"}

    test()


@looped
async def test_what_must_not_be_repeated_gets_the_answer_of_the_next_version() -> None:
    async with gateway() as ground:
        await update(ground, says("500 No"), repeat=False)
        statuses = [(await ground.ask(f"POST {MODEL}", b"abc")).status for _ in range(20)]
        assert statuses.count(500) >= 18


@looped
async def test_a_refusal_of_a_replica_is_passed_on() -> None:
    async with gateway() as ground:
        worse = await update(ground, says("429 Too Many Requests"))
        statuses = Received(b"x 200")
        while not worse.requests:
            statuses = await ground.ask(f"POST {MODEL}", b"abc")
        assert (statuses.status, statuses.headers["retry-after"]) == (429, "3")


@looped
async def test_long_bodies_are_sent_again_up_to_a_limit() -> None:
    async def serve(got: Received, _: object, writer: asyncio.StreamWriter) -> None:
        if len(service.requests) == 1:
            writer.transport.abort()
        writer.write(answer(b"%d" % len(got.body)))

    for length, status in ((5 << 20, 200), (17 << 20, 502)):
        async with gateway() as ground:
            await ground.add(service := Service("delay", serve), repeat=True)
            got = await ground.ask(f"POST {MODEL}", bytes(length))
            assert got.status == status
            assert ground.proxy.kept_bytes == 0


@looped
async def test_a_request_that_ends_replicas_ends_one_more_at_most() -> None:
    async with gateway() as ground:
        services = [Service(f"r{number}", lose) for number in range(4)]
        await ground.add(*services)
        ground.router.replace([each.view(workflow="delay", repeat=True) for each in services])
        got = await ground.ask(f"POST {MODEL}", b"abc")
        assert got.status == 502
        assert b"was sent 2 times" in got.body
        assert sum(len(each.requests) for each in services) == 2


@looped
async def test_a_replica_learns_how_long_the_client_waits() -> None:
    async def serve(got: Received, _: object, writer: asyncio.StreamWriter) -> None:
        if got.first.startswith("POST"):
            await asyncio.sleep(30)
        writer.write(answer(got.headers.get("grampus-deadline", "none").encode()))

    async with gateway() as ground:
        await ground.add(Service("delay", serve))
        assert (await ground.ask(f"GET {MODEL}")).body == b"none"
        left = int((await ground.ask(f"GET {MODEL}\nGrampus-Deadline: 25000")).body)
        assert 5_000 < left <= 25_000
        began = time.monotonic()
        late = await ground.ask(f"POST {MODEL}\nGrampus-Deadline: 300", b"abc")
        assert late.status == 504
        assert time.monotonic() - began >= 0.3
        assert b"within the 300 ms" in late.body
        (replica,) = ground.router.endpoints
        assert (replica.open, replica.tally.failed) == (0, 1)
        wrong = await ground.ask(f"GET {MODEL}\nGrampus-Deadline: soon")
        assert wrong.status == 400
        assert "a whole number of milliseconds" in json.loads(wrong.body)["error"]


@looped
async def test_a_short_answer_that_breaks_off_is_asked_for_again() -> None:
    async def serve(got: Received, _: object, writer: asyncio.StreamWriter) -> None:
        whole = answer(b"abcdef")
        writer.write(whole if len(service.requests) > 1 else whole[:-3])
        await writer.drain()
        writer.close()

    async with gateway() as ground:
        await ground.add(service := Service("delay", serve))
        assert (await ground.ask(f"GET {MODEL}")).body == b"abcdef"
        (counts,) = ground.router.endpoints.counts()
        assert (counts.requests, counts.failed, counts.repeated) == (2, 1, 1)


@looped
async def test_a_replica_that_stands_still_loses_what_may_be_repeated() -> None:
    goes_on = asyncio.Event()

    async def stand_still(got: Received, _: object, writer: asyncio.StreamWriter) -> None:
        await goes_on.wait()
        writer.write(answer(b"late"))

    async with gateway() as ground:
        still, good = Service("still", stand_still), Service("good")
        await ground.add(still, good, workflow="delay", repeat=True, model=1)
        asked = [asyncio.create_task(ground.ask(f"POST {MODEL}", b"abc")) for _ in range(8)]
        began = time.monotonic()
        assert {(await each).body[:4] for each in asked} == {b"good"}
        assert time.monotonic() - began > 0.9
        # It is known now, so nobody waits for it.
        (replica, _) = ground.router.endpoints
        assert replica.is_silent
        seen = len(still.requests)
        for _ in range(5):
            assert (await ground.ask(f"POST {MODEL}", b"abc")).body.startswith(b"good")
        assert {got.first for got in still.requests[seen:]} <= {"GET /services/delay/live HTTP/1.1"}
        goes_on.set()
        await until(lambda: not replica.is_silent)


def test_a_replica_that_stands_still_keeps_no_request_of_a_burst(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    # What does not leave at once stays for good.
    monkeypatch.setattr(silence, "PERIOD_S", 1e6)

    async def stand_still(got: Received, _: object, writer: asyncio.StreamWriter) -> None:
        await asyncio.sleep(600)

    async def serve(got: Received, _: object, writer: asyncio.StreamWriter) -> None:
        if "/live" not in got.first:  # So both get half of them.
            await until(lambda: len(still.requests) + len(good.requests) >= 60)
        writer.write(answer(b"good"))

    still, good = Service("still", stand_still), Service("good", serve)

    @looped
    async def test() -> None:
        async with gateway() as ground:
            await ground.add(still, good, workflow="delay", repeat=True, model=1, concurrency=60)
            asked = (ground.ask(f"POST {MODEL}", b"abc") for _ in range(60))
            answers = await asyncio.gather(*asked)
            assert {each.body[:4] for each in answers} == {b"good"}
            assert sum(got.first.startswith("POST") for got in still.requests) >= 20

    test()


@looped
async def test_a_replica_that_stands_still_keeps_what_must_not_be_repeated() -> None:
    async def stand_still(got: Received, _: object, writer: asyncio.StreamWriter) -> None:
        await until(lambda: any(each.is_silent for each in ground.router.endpoints))
        writer.write(answer(b"late"))

    async with gateway() as ground:
        services = [Service(name, stand_still) for name in ("one", "two")]
        await ground.add(*services, workflow="delay", model=1)
        assert (await ground.ask(f"POST {MODEL}", b"abc")).body == b"late"


@looped
async def test_a_slow_model_keeps_its_requests() -> None:
    async def serve(got: Received, _: object, writer: asyncio.StreamWriter) -> None:
        if "/live" not in got.first:
            await asyncio.sleep(1.5)
        writer.write(answer(b"slow"))

    async with gateway() as ground:
        services = [Service(name, serve) for name in ("one", "two")]
        await ground.add(*services, workflow="delay", repeat=True, model=1)
        for got in await asyncio.gather(*(ground.ask(f"POST {MODEL}", b"abc") for _ in range(4))):
            assert got.body == b"slow"
        (counts,) = ground.router.endpoints.counts()
        assert (counts.requests, counts.repeated) == (4, 0)


@looped
async def test_a_repeat_does_not_meet_the_end_of_an_idle_connection() -> None:
    used: set[asyncio.StreamWriter] = set()

    async def serve(got: Received, _: object, writer: asyncio.StreamWriter) -> None:
        """Loses the second request of each connection, as a process does that has just ended."""
        if writer in used:
            writer.transport.abort()
        used.add(writer)
        writer.write(answer(b"ok"))

    async with gateway() as ground:
        services = [Service(name, serve) for name in ("one", "two")]
        await ground.add(*services, workflow="delay", repeat=True)
        for _ in services:
            assert (await ground.ask(f"POST {MODEL}", b"abc")).status == 200
        assert (await ground.ask(f"POST {MODEL}", b"abc")).status == 200


@looped
async def test_the_gateway_adds_up_the_batches_that_replicas_report() -> None:
    # Answers that are passed on as they are, after an equal one too, and answers that are parsed.
    reported = iter(("1 4", "1 4", "", "3 5", "1 1", "no number"))

    async def serve(got: Received, _: object, writer: asyncio.StreamWriter) -> None:
        number = next(reported)
        writer.write(answer(b"{}", *[f"Grampus-Batches: {number}"] * bool(number)))

    async with gateway() as ground:
        await ground.add(Service("delay", serve), model=3)
        for connection in ["keep-alive"] * 4 + ["close"] * 2:
            got = await ground.ask(f"POST {MODEL}\nConnection: {connection}", b"{}")
            assert got.body == b"{}"
        (counts,) = ground.router.endpoints.counts()
        assert (counts.requests, counts.batches, counts.batched) == (6, 6, 14)


@looped
async def test_a_standby_only_gets_what_the_new_version_fails_on() -> None:
    async def fail_some(got: Received, _: object, writer: asyncio.StreamWriter) -> None:
        await asyncio.sleep(0.01)
        writer.write(answer(b"new", *["Grampus-Output: non-finite"] * (got.body == b"bad")))

    async with gateway() as ground:
        await ground.add(old := Service("delay"), new := Service("next", fail_some))
        both = {"workflow": "delay", "repeat": True, "concurrency": 1}
        ground.router.replace([
            old.view(**both, model=1, is_standby=True),
            new.view(**both, model=2, version=2, share=100, compares_answers=True),
        ])  # fmt: skip
        asked = (ground.ask(f"POST {MODEL}", b"good") for _ in range(6))
        assert {each.body for each in await asyncio.gather(*asked)} == {b"new"}
        assert (await ground.ask(f"POST {MODEL}", b"bad")).body.startswith(b"delay POST")
        assert ground.router.endpoints.models == [("delay", 2)]


@looped
async def test_the_gateway_keeps_the_last_requests_that_can_be_replayed() -> None:
    async with gateway() as ground:
        await ground.add(model := Service("delay"), bad := Service("next", says("400 No")))
        view = partial(model.view, model=1, repeat=True, is_replayed=True)

        def kept() -> list[bytes | None]:
            return [each.request for each in ground.router.endpoints.recent_requests("delay")]

        ground.router.replace([view()])
        for head, body in [
            (f"POST {MODEL}", b"a"),
            (f"POST {MODEL}", b"b"),
            (f"POST {MODEL}", b"a"),
            (f"PUT {MODEL}", b"put"),
            (f"POST {MODEL}\nGrampus-Revision: 1\nGrampus-Preflight: true", b"replayed"),
            (f"POST {MODEL.replace('infer', 'infer?key=1')}", b"query"),
            (f"POST {MODEL}", bytes(MAX_BODY_BYTES + 1)),
        ]:
            assert (await ground.ask(head, body)).status == 200
        ground.router.replace([bad.view(workflow="delay", model=1, repeat=True, is_replayed=True)])
        await ground.ask(f"POST {MODEL}", b"refused")
        ground.router.replace([], {"delay": 0})
        assert kept() == [b"b", b"a"]
        for views in ([], [view(is_replayed=False)], [view(token_number=99)]):
            ground.router.replace([view()])
            await ground.ask(f"POST {MODEL}", b"a")
            ground.router.replace(views)
            assert kept() == []


def test_recent_requests_have_limits() -> None:
    request = Mock(method=b"POST", target=b"/p", headers=Mock(is_trial=False))
    recent = RecentRequests(1000)
    for number in range(150):
        recent.add(7, request, b"%03d" % number, 0)
    assert [each.request for each in recent.read()] == [b"%03d" % n for n in range(50, 150)]
    assert recent.next_at == 8
    recent.add(7, request, bytes(993), 0)
    assert len(recent.read()) == 2
    assert room_for_each(1000) * 1000 <= MAX_ALL_BYTES
