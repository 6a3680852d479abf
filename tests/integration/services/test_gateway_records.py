"""A gateway records what its callers really got, and counts what it can't."""

import asyncio
import gzip
import json
from unittest.mock import Mock

import pytest
from msgspec import msgpack

from grampus.api.datasets.records import StoredRecords
from grampus.clock import SystemClock
from grampus.datasets.records.segments import Spooled, read_record, recorded_id, split_segment
from grampus.domain.datasets.records import MAX_BODY_BYTES
from grampus.domain.workflow import Recording
from grampus.gateway import recorder, unsaved_samples
from tests.integration.services.test_gateway_answers import FORMS, GOOD, INFER, NAN, TOKEN, says
from tests.support.looped import gateway_looped as looped
from tests.support.processes.gateway_ground import Service, gateway, raw, until

SETTINGS = {"workflow": "delay", "repeat": True, "record": Recording()}


@pytest.fixture(autouse=True)
def _any_disk(monkeypatch, tmp_path_factory):
    monkeypatch.setattr(unsaved_samples, "MEMORY", tmp_path_factory.mktemp("memory"))
    monkeypatch.setattr(recorder, "MIN_FREE_BYTES", 0)


async def serve(ground, folder, *services, **changes):
    ground.proxy.recorder = recorder.Recorder(folder, SystemClock())
    await ground.add(*services, **SETTINGS | {"model_text": "m@1"} | changes)


async def recorded(ground, folder):
    await ground.proxy.recorder.flush()
    files = sorted(folder.iterdir())
    return [read_record(each) for file in files for each in split_segment(file.read_bytes())]


@FORMS
@looped
async def test_only_the_answers_to_callers_are_recorded(tmp_path, form):
    async with gateway() as ground:
        live, following = says("live", *GOOD, form), says("next", *NAN, form)
        await serve(ground, tmp_path, live, following)
        canary = following.view(**SETTINGS, model=2, version=2, share=99, compares_answers=True)
        ground.router.replace([live.view(**SETTINGS, model=1, model_text="m@1"), canary])
        asked = INFER.replace("infer", "infer?key=secret") + "\nX-Key: secret\nX-Request-Id: a"
        await ground.ask(asked, b"abc")
        assert following.requests
        await ground.ask(f"{INFER}\nGrampus-Revision: 1\nGrampus-Preflight: true", b"preflight")
        await ground.ask(f"GET /v2/models/delay\n{TOKEN}")
        (x,) = await recorded(ground, tmp_path)
        assert (x.id, x.version, x.request, x.response) == (b"a", "m@1", b"abc", b"live")
        assert (x.has_succeeded, x.has_query) == (True, True)
        assert "secret" not in repr(x)


#: Too many to be recorded.
ROWS = b",".join([b'{"id": "inner"}'] * 60_000)


@pytest.mark.parametrize(
    ("body", "header", "id"),
    [
        (b'{"inputs": [], "id": "order-1"}', "", "order-1"),
        (b'{"inputs": [%b], "id": "order-1"}' % (b" " * 400_000), "", "order-1"),
        (b'{"id":"order-1","inputs":[]}\xff', "", "order-1"),
        (b'{"id": "order-1"}', "\nX-Request-Id: own", "own"),
        (b'{"inputs": [{"id": "inner"}]}', "", None),
        (b'{"id": 0}', "", "0"),
        (b'{"inputs": [NaN], "id": "order-1"}\xff', "", "order-1"),
        (gzip.compress(b'{"id": "order-1"}', mtime=0), "", "order-1"),
        (b'{"parameters": {"id": 1}, "id": "a", "inputs": [%b]}' % ROWS, "", "a"),
        (b'{"inputs": [%b], "id": "a", "parameters": {"id": 1}}' % ROWS, "", "a"),
        (b'{"inputs": [%b]}' % ROWS, "", None),
        (b'{"inputs": [NaN], "id": 7}' + bytes(600_000), "", "7"),
        (gzip.compress(b'{"inputs": [%b], "id": "a"}' % ROWS, mtime=0), "", "a"),
        (gzip.compress(b'{"inputs": [%b], "id": "a"}' % ROWS, 0, mtime=0), "", "a"),
    ],
    ids=range(14),
)
@looped
async def test_a_v2_request_is_recorded_under_its_own_id(tmp_path, body, header, id):
    async with gateway() as ground:
        await serve(ground, tmp_path, says("live", *GOOD))
        got = (await ground.ask(INFER + header, body)).headers["x-request-id"]
        assert [each.id.decode() for each in await recorded(ground, tmp_path)] == [got]
        assert got == id if id else len(got) == 32


@looped
async def test_an_id_that_no_header_can_carry_is_recorded_and_found(tmp_path):
    ids = ["commande-é", "注文", "two\r\nlines\0", " padded ", "x" * 600, "é" * 50_000]
    async with gateway() as ground:
        await serve(ground, tmp_path, says("live", *GOOD))
        asked = INFER.replace("infer", "infer?a=1")
        answers = [await ground.ask(asked, json.dumps({"id": id}).encode()) for id in ids]
        answers.append(await ground.ask(f"{INFER}\nX-Request-Id: {'h' * 600}", b"{}"))
        records = await recorded(ground, tmp_path)
    assert [each.id.decode() for each in records[:5]] == ids[:5]
    assert len(records[5].id) < 16_384
    stored, segment = StoredRecords(Mock(), Mock(keep=1), 0), msgpack.encode(records)
    for id, answer, record in zip([*ids, "h" * 600], answers, records, strict=True):
        for key in (id, answer.headers["x-request-id"]):
            assert stored._find(segment, recorded_id(key.encode())) == [record]
    assert recorded_id("é".encode("latin-1")) == "é".encode()


STREAM = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n1\r\nb\r\n"
HALF = b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nhalf"


@pytest.mark.parametrize(
    ("sent", "facts"),
    [
        (STREAM + b"0\r\n\r\n", (200, "m@1", True)),
        (STREAM, (200, "m@1", False)),
        (HALF, (502, "", True)),
    ],
)
@looped
async def test_streams_and_lost_answers(tmp_path, sent, facts):
    async def send(got, _, writer):
        writer.write(sent)
        writer.close()

    async with gateway() as ground:
        await serve(ground, tmp_path, Service("live", send))
        reader, writer = await ground.connect()
        size = MAX_BODY_BYTES + 1
        writer.write(raw(INFER, f"Content-Length: {size}", "Connection: close") + b"x" * size)
        body = (await reader.read()).partition(b"\r\n\r\n")[2]
        (x,) = await recorded(ground, tmp_path)
        assert (x.status, x.version, x.is_complete) == facts
        assert (x.request, x.response) == (None, body if sent is HALF else b"ab")


@pytest.mark.parametrize("limit", ["MAX_MEMORY_BYTES", "MAX_SPOOL_BYTES", "MAX_FILES", "sample"])
@looped
async def test_dropped_samples_are_counted(tmp_path, monkeypatch, limit):
    async with gateway() as ground:
        record = Recording(sample=1e-15 if limit == "sample" else 1)
        await serve(ground, tmp_path, says("live", *GOOD), record=record)
        with monkeypatch.context() as patch:
            patch.setattr(recorder, limit, -1, raising=False)
            for _ in range(3):
                assert (await ground.ask(INFER, b"abc")).status == 200
            await ground.proxy.recorder.flush()
        assert await recorded(ground, tmp_path) == []
        dropped = sum(Spooled.parse(each.name).dropped for each in tmp_path.iterdir())
        assert dropped == (0 if limit == "sample" else 3)


@looped
async def test_records_are_written_in_the_background(tmp_path, monkeypatch):
    monkeypatch.setattr(recorder, "INTERVAL_S", 0.01)
    async with gateway() as ground:
        await serve(ground, tmp_path, says("live", *GOOD))
        writing = asyncio.create_task(ground.proxy.recorder.run())
        for count in (1, 2):
            await ground.ask(INFER, b"abc")
            await until(lambda count=count: len(list(tmp_path.iterdir())) == count)
        writing.cancel()
        assert len(await recorded(ground, tmp_path)) == 2


@pytest.mark.parametrize("is_taken_over_twice", [False, True])
@looped
async def test_the_next_gateway_counts_what_a_crash_has_lost(tmp_path, is_taken_over_twice):
    async with gateway() as ground:
        await serve(ground, tmp_path, says("live", *GOOD))
        await ground.ask(INFER, b"saved")
        await ground.proxy.recorder.flush()
        for _ in range(3):
            await ground.ask(INFER, b"lost")
        successor = recorder.Recorder(tmp_path, SystemClock())
        await successor.flush()
        assert len(list(tmp_path.iterdir())) == 1
        ground.proxy.recorder = successor  # That frees the first one's locks, as its death would.
        if is_taken_over_twice:
            recorder.Recorder(tmp_path, SystemClock())
        for _ in range(2):
            assert len(await recorded(ground, tmp_path)) == 1
            assert sum(Spooled.parse(each.name).dropped for each in tmp_path.iterdir()) == 3
        assert not list(unsaved_samples.MEMORY.iterdir())


@pytest.mark.parametrize("model", [b"delay", b"m@1"])
@looped
async def test_a_request_below_v1_is_recorded_however_it_names_its_model(tmp_path, model):
    async with gateway() as ground:
        await serve(ground, tmp_path, says("live", *GOOD), model=1)
        for header in (
            "X-Request-Id: caller",
            "X-Request-Id: named\nGrampus-Revision: 1",
            "Grampus-Revision: 1\nGrampus-Preflight: true",
        ):
            asked = f"POST /v1/embeddings\n{TOKEN}\n{header}"
            assert (await ground.ask(asked, b'{"model": "%b"}' % model)).status == 200
        assert [each.id for each in await recorded(ground, tmp_path)] == [b"caller", b"named"]
