"""Requests wait at the gateway until a replica has room, and each is counted from end to end."""

import asyncio
import contextlib

import pytest

from grampus.auth.endpoints import attempt_secret
from grampus.domain.cluster.latency import quantile
from grampus.domain.workflow import Scaling
from grampus.gateway.connections import exchange, kept_body
from grampus.gateway.core import answers, request_queue
from grampus.gateway.core.replica_selection import COUNTS_KEPT_S
from grampus.ledger.services.queries.views import ScaledService
from tests.integration.services.test_gateway_relay import relay
from tests.integration.services.test_gateway_streams import SOCKET, echo
from tests.support.looped import gateway_looped as looped
from tests.support.processes.gateway_ground import (
    KEY,
    Service,
    answer,
    bearer,
    gateway,
    raw,
    read_message,
    until,
)

POST = f"POST /services/web/\n{bearer('web')}"


class Held(Service):
    """A replica that answers a POST only when the test lets it."""

    def __init__(self, name, announces=None):
        super().__init__(name, self._hold)
        self.lines = [] if announces is None else [f"Grampus-Concurrency: {announces}"]
        self.open, self.most = [], 0

    async def _hold(self, got, reader, writer):
        if "upgrade" in got.headers:
            await echo(got, reader, writer)
        elif got.first.startswith("GET"):
            writer.write(answer(b"{}", *self.lines))
        else:
            self.open.append((got.body, writer))
            self.most = max(self.most, len(self.open))

    def finish(self):
        body, writer = self.open.pop(0)
        writer.write(answer(self.name.encode() + b" " + body[:9], *self.lines))

    @property
    def bodies(self):
        return [body for body, _ in self.open]

    def view(self, run="", **more):
        return super().view(run, **{"workflow": "web"} | more)


def waiting(ground):
    return len(ground.router.endpoints.queues["web"].waiting)


async def send(ground, *bodies):
    """Sends requests one after the other. Returns the readers and writers of their clients."""
    clients, queue = [], ground.router.endpoints.queues["web"]

    def arrived():
        return queue.arrivals + sum(each.taken for each in ground.router.endpoints)

    for body in bodies:
        before = arrived()
        reader, writer = await ground.connect()
        writer.write(raw(POST, f"Content-Length: {len(body)}") + body)
        clients.append((reader, writer))
        await until(lambda before=before: arrived() > before)
    return clients


def counts(ground):
    return {each.version: each for each in ground.router.endpoints.counts()}


@looped
async def test_requests_go_in_order_to_the_first_replica_with_room_even_a_new_one():
    async with gateway() as ground:
        await ground.add(one := Held("one"), concurrency=1)
        clients = await send(ground, b"a", b"b", b"c", b"d")
        assert (waiting(ground), counts(ground)[0].waiting) == (3, 3)
        await ground.add(two := Held("two"), concurrency=1)
        for replica, body in ((two, b"b"), (two, b"c"), (one, b"a"), (two, b"d")):
            await until(lambda replica=replica, body=body: replica.bodies == [body])
            if body == b"a":
                await until(lambda: two.bodies == [b"d"])
            replica.finish()
        got = [(await read_message(reader)).body for reader, _ in clients]
        assert got == [b"one a", b"two b", b"two c", b"two d"]
        assert (one.most, two.most, counts(ground)[1].requests) == (1, 1, 4)


@pytest.mark.parametrize("size", [1, 3 << 20])
def test_a_caller_who_leaves_frees_the_place_or_leaves_the_queue(size):
    @looped
    async def test():
        async with gateway() as ground:
            await ground.add(one := Held("one"), concurrency=1)
            first, second, _ = await send(ground, b"a", b"b" * size, b"c")
            second[1].close()
            await until(lambda: waiting(ground) == 1)
            first[1].close()
            await until(lambda: one.bodies == [b"a", b"c"])
            assert ground.proxy.kept_bytes == 0

    test()


@looped
async def test_websockets_and_slow_uploads_take_no_place():
    async with gateway() as ground:
        await ground.add(one := Held("one"), concurrency=1)
        reader, writer = await ground.connect()
        writer.write(raw(f"GET /services/web/ws\n{bearer('web')}\n{SOCKET}"))
        assert (await read_message(reader, has_body=False)).status == 101
        reader, slow = await ground.connect()
        slow.write(raw(POST, "Content-Length: 4", "Expect: 100-continue"))
        assert (await read_message(reader, has_body=False)).status == 100
        slow.write(b"sl")
        await send(ground, b"quick")
        await until(lambda: one.bodies == [b"quick"])
        slow.write(b"ow")
        await until(lambda: waiting(ground) == 1)
        one.finish()
        await until(lambda: one.bodies == [b"slow"])
        one.finish()
        assert (await read_message(reader)).body == b"one slow"


@looped
async def test_a_body_that_is_too_long_to_keep_still_arrives_whole(monkeypatch):
    monkeypatch.setattr(kept_body, "MAX_ALL_KEPT_BYTES", 1 << 20)
    body = bytes(range(256)) * 20_000
    async with gateway() as ground:
        await ground.add(one := Held("one"), concurrency=1)
        await send(ground, b"a", body)
        await until(lambda: one.open)
        one.finish()
        await until(lambda: one.bodies == [body])


@looped
async def test_the_queue_has_a_limit_and_a_deadline_and_both_count_as_failures(monkeypatch):
    monkeypatch.setattr(request_queue, "MAX_WAITING", 1)
    async with gateway() as ground:
        await ground.add(Held("one"), concurrency=1)
        _, (reader, _), (refused, _) = await send(ground, b"a", b"b", b"c")
        assert b"already waiting" in (await read_message(refused)).body
        monkeypatch.setattr(answers, "MAX_WAIT_S", 0.01)
        ground.router.endpoints.queues["web"].wake()
        assert b"had room" in (await read_message(reader)).body
        assert (await ground.ask(f"{POST}\nGrampus-Deadline: 0", b"d")).status in (503, 504)
        assert (counts(ground)[0].requests, counts(ground)[0].failed) == (3, 3)


@pytest.mark.parametrize(("announces", "expected"), [(2, 2), (None, 5)], ids=["new", "old"])
def test_after_waking_a_model_gets_only_what_it_can_work_on(announces, expected):
    @looped
    async def test():
        wanted = {"web": ScaledService("web", Scaling(min=0, max=2), 0, ready_within=60_000)}
        async with gateway() as ground:
            await ground.add(one := Held("one", announces))
            ground.router.replace([], wanted)
            await send(ground, *(b"%d" % number for number in range(5)))
            ground.router.replace([one.view(model=1)], wanted)
            assert waiting(ground) == 4
            # No answer has come, so its liveness request tells.
            await until(lambda: len(one.open) == expected)
            assert waiting(ground) == 5 - expected
            assert (await ground.ask(f"GET /services/web/ready\n{bearer('web')}")).status == 200

    test()


@looped
async def test_a_canary_with_room_gets_only_its_share_of_the_waiting_requests():
    async with gateway() as ground:
        await ground.add(live := Held("live"), canary := Held("canary"))
        views = [live.view(concurrency=1), canary.view(concurrency=100, version=2, share=10)]
        ground.router.replace(views)
        await send(ground, *[b"x"] * 40)
        for _ in range(20):
            ground.router.replace(views)
        assert 34 <= waiting(ground) <= 36


@looped
async def test_three_gateways_share_the_room_of_replicas_and_none_starves():
    async with contextlib.AsyncExitStack() as stack:
        grounds = [await stack.enter_async_context(gateway()) for _ in range(3)]
        replicas = [Held("one"), Held("two")]
        await grounds[0].add(*replicas)
        ports = {attempt_secret(KEY, each.name, 7): each.port for each in replicas}
        _, address = await stack.enter_async_context(relay(ports))

        def route(*chosen):
            for ground in grounds:
                ground.router.replace([each.view(relay=address, concurrency=1) for each in chosen])

        async def ask(ground, body):
            return (await ground.ask(POST, body)).status

        route(replicas[0])
        asked = [asyncio.create_task(ask(grounds[0], b"a")) for _ in range(9)]
        await until(lambda: waiting(grounds[0]) == 8)
        asked += [asyncio.create_task(ask(each, b"b")) for each in grounds[1:]]
        await until(
            lambda: all(next(iter(each.router.endpoints)).busy_until for each in grounds[1:])
        )
        served = []
        while served.count(b"b") < 1:
            await until(lambda: replicas[0].open)
            served += replicas[0].bodies
            replicas[0].finish()
        assert served.count(b"a") < 6
        # The requests that wait at the relay of the first replica move to the new one.
        route(*replicas)
        await until(lambda: replicas[0].open)
        while len(served) < 10:
            await until(lambda: replicas[1].open)
            served += replicas[1].bodies
            replicas[1].finish()
        replicas[0].finish()
        assert await asyncio.gather(*asked) == [200] * 11
        assert [each.most for each in replicas] == [1, 1]
        assert sum(counts(each)[1].requests for each in grounds) == 11
        assert not any("grampus-limit" in got.headers for got in replicas[0].requests)


@pytest.mark.parametrize("is_cut", [False, True])
def test_a_request_counts_from_its_arrival_to_its_last_byte(is_cut):
    async def stream(got, reader, writer):
        writer.write(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n")
        await asyncio.sleep(0.15)
        writer.transport.abort() if is_cut else writer.write(b"0\r\n\r\n")

    @looped
    async def test():
        wanted = {"web": ScaledService("web", Scaling(min=0, max=1), 0, ready_within=60_000)}
        async with gateway() as ground:
            await ground.add(web := Service("web", stream))
            ground.router.replace([], wanted)
            await send(ground, b"a")
            await asyncio.sleep(0.15)
            ground.router.replace([web.view()], wanted)
            await until(lambda: counts(ground)[1].requests)
            (counted,) = counts(ground).values()
            assert (counted.requests, counted.failed) == (1, is_cut)
            assert quantile(counted.latency, 0.5) > 240

    test()


@pytest.mark.parametrize(("model", "failed"), [(1, 1), (0, 0)], ids=["model", "long polling"])
def test_a_caller_who_gives_up_on_a_model_or_in_the_queue_is_a_failure(model, failed, monkeypatch):
    monkeypatch.setattr(exchange, "GIVEN_UP_S", 0)

    @looped
    async def test():
        async with gateway() as ground:
            await ground.add(one := Held("one"), concurrency=1, model=model)
            first, second = await send(ground, b"a", b"b")
            await until(lambda: one.open)
            second[1].close()
            await until(lambda: not waiting(ground))
            first[1].close()
            await until(lambda: counts(ground)[1].requests)
            assert (counts(ground)[0].failed, counts(ground)[1].failed) == (1, failed)
            assert counts(ground)[1].left == 1 - failed

    test()


@looped
async def test_a_service_without_replicas_fails_its_callers_unless_it_is_stopped():
    async with gateway() as ground:
        for wanted, expected in ((None, {}), (1, {0: 1})):
            ground.router.replace([], {"web": wanted})
            assert (await ground.ask(POST)).status == 503
            assert (await ground.ask("POST /services/web/")).status == 401
            assert {key: each.failed for key, each in counts(ground).items()} == expected


@looped
async def test_an_answer_that_announces_nothing_does_not_lift_the_limit_of_a_model():
    async with gateway() as ground:
        await ground.add(one := Held("one", announces=1), model=1)
        clients = await send(ground, b"a", b"b", b"c", b"d")
        await until(lambda: one.open)
        one.finish()
        await until(lambda: one.bodies == [b"b"])
        # A relay writes some answers itself, such as that for a deadline.
        one.open.pop()[1].write(b"HTTP/1.1 504 Gateway Timeout\r\nContent-Length: 0\r\n\r\n")
        assert (await read_message(clients[1][0])).status == 504
        assert waiting(ground) == 1


@looped
async def test_a_replica_that_leaves_before_its_connection_is_opened_is_not_idle(monkeypatch):
    async with gateway() as ground:
        await ground.add(one := Held("one"))
        start, idle = ground.proxy.start, []

        def leave_in_the_same_turn(work):
            start(work)
            ground.router.replace([])
            idle.append(ground.router.endpoints.count_websockets("one"))

        monkeypatch.setattr(ground.proxy, "start", leave_in_the_same_turn)
        _, writer = await ground.connect()
        writer.write(raw(POST, "Content-Length: 1") + b"a")
        await until(lambda: one.open)
        assert idle == [None]


@looped
async def test_the_requests_of_a_retiring_replica_count_however_long_they_take():
    async with gateway() as ground:
        await ground.add(one := Held("one"), concurrency=1)
        ((reader, _),) = await send(ground, b"a")
        await until(lambda: one.open)
        for now in (0, 2 * COUNTS_KEPT_S):
            ground.router.endpoints.replace([], now)
            assert counts(ground)[1].waiting == 1
        one.finish()
        await read_message(reader)
        assert (counts(ground)[1].requests, counts(ground)[1].waiting) == (1, 0)


@looped
async def test_a_request_that_is_sent_again_frees_its_first_place():
    async with gateway() as ground:
        await ground.add(one := Held("one"), two := Held("two"), concurrency=1, repeat=True)
        ((reader, _),) = await send(ground, b"a")
        await until(lambda: one.open or two.open)
        first, second = (one, two) if one.open else (two, one)
        first.open.pop()[1].transport.abort()
        await until(lambda: second.open)
        second.finish()
        assert (await read_message(reader)).status == 200
        assert [each.taken for each in ground.router.endpoints] == [0, 0]
