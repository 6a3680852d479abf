"""Workers use a mock of S3 or a shared folder directly, with a real ledger behind the leader."""

import asyncio
import logging
import os
import random
import threading
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from functools import partial
from unittest.mock import AsyncMock

import certifi
import msgspec
import pytest
from msgspec.structs import replace

from grampus.domain.cluster.bucket import SMALL_BYTES, BucketUnavailable
from grampus.domain.values.tail import Tail
from grampus.domain.values.trailer import Description, Trailer, encode_trailer
from grampus.domain.workflow import Shell, Task
from grampus.errors import GrampusError, NotFound, Refused, ServerUnreachable
from grampus.ids import content_hash
from grampus.ledger.bucket.commands import SetBucket, UnsetBucket
from grampus.ledger.bucket.queries import find_objects
from grampus.ledger.outputs.commands import KeepListed
from grampus.protocol import GetBlob, HasBlob, Message
from grampus.protocol.direct import Direct, Upload
from grampus.server.bucket import direct
from grampus.storage.blob_store import DiskFull, LocalBlobStore
from grampus.storage.bucket_access import read_options
from grampus.storage.bucket_http import BucketHttp
from grampus.storage.bucket_multipart import Multipart
from grampus.storage.bucket_providers import endpoint_advice
from grampus.worker.staging import direct_transfer
from grampus.worker.staging.blob_transfer import BlobTransfer
from tests.support.fakes.mock_s3 import KEY, SECRET, mock_s3
from tests.support.looped import looped_within
from tests.support.ports import free_ports
from tests.support.waiting import PATIENCE
from tests.support.worlds.runs_book import Book
from tests.unit.server.test_server_bucket import Server

PART = SMALL_BYTES // 2
DATA = random.Random(0).randbytes(2 * PART + 1)
HASH = content_hash(DATA)
FORGED = bytes(len(DATA))
looped = looped_within(PATIENCE)


@pytest.fixture(autouse=True)
def small_parts_and_no_delays(monkeypatch, caplog):
    for name in list(os.environ):
        if name.startswith("AWS_") or name.upper().endswith("_PROXY"):
            monkeypatch.delenv(name)
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    monkeypatch.setattr(direct, "UPLOAD_PART_BYTES", PART)
    monkeypatch.setattr(direct_transfer, "UPLOAD_PART_BYTES", PART)
    monkeypatch.setattr(direct_transfer, "READ_PART_BYTES", PART)
    monkeypatch.setattr(direct_transfer, "RETRY_DELAYS_S", (0, 0))
    monkeypatch.setattr(direct_transfer, "THROTTLED_DELAYS_S", (0,) * 9)
    caplog.set_level(logging.INFO)
    yield
    logged = [record.getMessage() for record in caplog.get_records("call")]
    assert not [line for line in logged if "X-Amz-Signature=" in line or SECRET in line]


def on_the_wire(message):
    return msgspec.msgpack.decode(msgspec.msgpack.encode(message), type=Message)


class Cluster:
    def __init__(self, folder, stack, credentials, book):
        self.folder, self.stack, self.credentials, self.book = folder, stack, credentials, book
        #: Bytes of blobs between the workers and the leader.
        self.relayed = 0
        #: They may change or fail each request, and each response.
        self.on_request = self.on_response = lambda message: message

    async def elect(self):
        """The new leader has the same ledger, and nothing else."""
        disk = self.folder / os.urandom(4).hex()
        disk.mkdir()
        self.leader = Server(disk, "first", self.book)
        (disk / "bucket.toml").write_text(self.credentials)
        self.stack.callback(asyncio.create_task(self.leader.transfers.run()).cancel)
        self.stack.push_async_callback(self.leader.service.direct.aclose)
        await asyncio.sleep(0)

    def worker(self, name, data=None):
        async def request(message, within):
            message = self.on_request(on_the_wire(message))
            answer = await self.leader.service.blob_handler.answer(message, name)
            self.relayed += len(answer.data) + len(getattr(message, "data", b""))
            assert "X-Amz" not in repr(answer)
            return self.on_response(on_the_wire(answer))

        worker = BlobTransfer(LocalBlobStore(self.folder / name), request)
        self.stack.push_async_callback(worker.direct.close)
        if data is not None:
            worker.blobs.put(data)
        return worker

    def liar(self):
        """Returns a worker that has other bytes under HASH, and doesn't notice."""
        worker = self.worker("liar", DATA)
        worker.blobs.path(HASH).write_bytes(FORGED)
        worker.blobs.intact_size = worker.blobs.verify = worker.blobs.size
        return worker

    async def read(self, hash=HASH, name=None):
        worker = self.worker(name or os.urandom(4).hex())
        await worker.fetch(hash)
        return worker.blobs.path(hash).read_bytes()

    def stored(self):
        return find_objects(self.book.queries, [HASH]).get(HASH)

    async def show(self):
        return await self.leader.service.show()


@asynccontextmanager
async def cluster_on(folder, credentials, url="s3://team/a=b", **book):
    async with AsyncExitStack() as stack:
        cluster = Cluster(folder, stack, credentials, Book(Task("a", Shell("x")), **book))
        await cluster.elect()
        cluster.book.do(SetBucket(0, await cluster.leader.service.prepare(url)))
        yield cluster


@pytest.fixture
def s3():
    with mock_s3() as store:
        yield store


def blobs_in(s3):
    return [data for key, data in s3.objects.items() if "/blobs/" in key]


@pytest.mark.parametrize(("flaws", "uses_role"), [((), True), (("unsigned headers",), False)])
@looped
async def test_a_result_bypasses_the_leader(tmp_path, monkeypatch, flaws, uses_role):
    with mock_s3(*flaws) as s3:
        credentials = s3.credentials
        if uses_role:
            credentials = f'endpoint = "{s3.url}"\ninstance_role = true'
            monkeypatch.setenv("AWS_ACCESS_KEY_ID", KEY)
            monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", SECRET)
            monkeypatch.setenv("AWS_PROFILE", "missing")
        async with cluster_on(tmp_path, credentials) as cluster:
            view = await cluster.show()
            assert (view.direct_reads, view.direct_writes, view.indirect_reason) == (
                True,
                True,
                None,
            )
            assert (list(s3.objects), s3.uploads) == (["a=b/grampus-bucket"], {})
            maker = cluster.worker("maker", DATA)
            await asyncio.gather(maker.upload(HASH), maker.upload(HASH))
            assert await maker.is_stored(HASH)
            assert await cluster.read() == DATA
            assert (cluster.relayed, s3.read_by_servers, blobs_in(s3)) == (0, 0, [DATA])
            assert not list(cluster.leader.local.hashes())


@pytest.mark.parametrize(
    ("flaws", "reason"),
    [
        (["no checksums"], "doesn't verify checksums"),
        (["no signatures"], "copy any other object"),
        (["late parts"], "doesn't keep a completed upload unchanged"),
        (["no listing"], "403 AccessDenied. The key needs s3:ListBucketMultipartUploads"),
    ],
)
@looped
async def test_a_store_without_the_guarantees_gets_its_uploads_from_the_servers(
    tmp_path, flaws, reason
):
    with mock_s3(*flaws) as s3:
        async with cluster_on(tmp_path, s3.credentials) as cluster:
            assert reason in (await cluster.show()).indirect_reason
            await cluster.leader.clean_after(0)
            await cluster.worker("maker", DATA).upload(HASH)
            assert await cluster.read() == DATA
            assert (cluster.relayed, cluster.stored().verified, s3.uploads) == (len(DATA), 1, {})


@pytest.mark.parametrize("cause", ["option", "encryption", "key"])
@looped
async def test_the_servers_relay_if_direct_access_is_off(tmp_path, monkeypatch, s3, cause):
    credentials = s3.credentials + ("direct_access = false" if cause == "option" else "")
    if cause == "encryption":
        monkeypatch.setenv("AWS_SERVER_SIDE_ENCRYPTION", "AES256")
    if cause == "key":
        credentials += 'encryption = "aws:kms"'
        monkeypatch.setenv("AWS_SSE_KMS_KEY_ID", "alias/own")
    async with cluster_on(tmp_path, credentials) as cluster:
        await cluster.worker("maker", DATA).upload(HASH)
        assert await cluster.read() == DATA
        assert cluster.relayed == len(DATA) * (1 if cause in ("encryption", "key") else 2)


@pytest.mark.parametrize("then", ["upload", "read", "evict", "ask"])
@looped
async def test_a_forged_object_is_never_relied_on(tmp_path, s3, then):
    async with cluster_on(tmp_path, s3.credentials) as cluster:
        await cluster.liar().upload(HASH)
        assert blobs_in(s3) == [FORGED]
        if then == "upload":
            await cluster.worker("honest", DATA).upload(HASH)
        elif then == "evict":
            cluster.leader.local.put(DATA)
            await cluster.leader.evict()
        elif then == "ask":
            assert not await cluster.worker("honest").is_stored(HASH)
            assert not await cluster.leader.blobs.has(HASH)
        await cluster.elect()
        if then in ("upload", "evict"):
            assert await cluster.read() == DATA
        else:
            with pytest.raises(NotFound):
                await cluster.read()


@pytest.mark.parametrize("liar_began_first", [False, True])
@looped
async def test_a_forged_object_never_replaces_another_one(tmp_path, s3, liar_began_first):
    async with cluster_on(tmp_path, s3.credentials) as cluster:
        liar = cluster.liar()
        if liar_began_first:
            await interrupt(cluster, liar, lambda asked: asked.etags)
        await cluster.worker("honest", DATA).upload(HASH)
        await liar.upload(HASH)
        assert (blobs_in(s3), s3.uploads, cluster.stored().verified) == ([DATA], {}, 1)
        reads = s3.read_by_servers
        await cluster.worker("third", DATA).upload(HASH)
        assert (s3.read_by_servers, cluster.relayed) == (reads, 0)


@looped
async def test_a_worker_gets_no_link_to_write_anything_else(tmp_path, s3):
    async with cluster_on(tmp_path, s3.credentials) as cluster:
        answer = cluster.leader.service.blob_handler.answer
        asked = Direct(size=len(DATA), part=1, md5=bytes(16))
        own = (await answer(HasBlob(HASH, direct=asked), "w")).link.upload
        for name in ("grampus-bucket", f"{own.name}/../x", own.name.replace(HASH, "0" * 64)):
            other = replace(asked, upload=Upload(name, own.id))
            assert (await answer(HasBlob(HASH, direct=other), "w")).link is None
        with pytest.raises(Refused, match="has no part 4"):
            await answer(HasBlob(HASH, direct=replace(asked, upload=own, part=4)), "w")


@pytest.mark.parametrize("damage", [None, "object", "short tail"])
@looped
async def test_the_leader_reads_a_trailer_without_the_rest_of_its_result(
    tmp_path, monkeypatch, s3, damage
):
    trailer = Trailer(Description(needs=(HASH,)), b"[1]", len(DATA))
    result = DATA + encode_trailer(trailer.description, trailer.outline)
    if damage == "short tail":
        short = Tail(20, content_hash(result[-20:]))
        monkeypatch.setattr(direct_transfer, "find_tail", lambda file: short)
    async with cluster_on(tmp_path, s3.credentials) as cluster:
        await cluster.worker("maker", result).upload(hash := content_hash(result))
        assert await cluster.leader.blobs.has(hash)  # Verifying the object keeps its tail.
        if damage == "object":
            (key,) = (key for key in s3.objects if hash in key)
            s3.objects[key] = result.replace(b"[1]\0", b"[2]\0")
            with pytest.raises(NotFound):
                await cluster.leader.blobs.read_trailer(hash, with_outline=True)
        else:
            assert await cluster.leader.blobs.read_trailer(hash, with_outline=True) == trailer
            assert (cluster.leader.local.size(hash) < 0) == (damage is None)


async def interrupt(cluster, worker, when):
    """Begins an upload, and loses the leader at the first request for which `when` holds."""

    def fail(message):
        if message.direct and when(message.direct):
            raise ServerUnreachable("the leader is gone")
        return message

    cluster.on_request = fail
    with pytest.raises(ServerUnreachable):
        await worker.upload(HASH)
    cluster.on_request = lambda message: message


@pytest.mark.parametrize("moment", ["part", "end", "answer"])
@looped
async def test_the_next_leader_continues_an_upload(tmp_path, s3, moment):
    async with cluster_on(tmp_path, s3.credentials) as cluster:
        maker = cluster.worker("maker", DATA)
        if moment == "answer":
            cluster.leader.propose = lambda command: 1 / 0  # It dies after completing the object.
            with pytest.raises(ZeroDivisionError):
                await maker.upload(HASH)
        else:
            await interrupt(
                cluster, maker, lambda at: at.part == 2 if moment == "part" else at.etags
            )
        assert cluster.stored() is None
        await cluster.elect()
        await maker.upload(HASH)
        assert sorted(s3.by_links) == [("PUT", "1"), ("PUT", "2"), ("PUT", "3")]
        assert (await cluster.read(), cluster.relayed) == (DATA, 0)


@looped
async def test_an_upload_that_outlasts_the_bucket_goes_to_the_servers(tmp_path, s3):
    async with cluster_on(tmp_path, s3.credentials) as cluster:
        maker = cluster.worker("maker", DATA)
        await interrupt(cluster, maker, lambda asked: asked.etags)
        cluster.book.do(UnsetBucket(0, False))
        await maker.upload(HASH)
        assert (cluster.stored(), cluster.leader.local.size(HASH)) == (None, len(DATA))


@pytest.mark.parametrize("flaws", [(), ("no times",)])
@looped
async def test_what_a_dead_worker_has_sent_is_deleted(tmp_path, flaws):
    with mock_s3(*flaws) as s3:
        async with cluster_on(tmp_path, s3.credentials) as cluster:
            await interrupt(cluster, cluster.worker("maker", DATA), lambda asked: asked.part == 3)
            await cluster.leader.clean_after(0)
            await cluster.leader.clean_after(1)
            assert len(s3.uploads) == 1
            await cluster.leader.clean_after(1)
            assert not s3.uploads


@pytest.mark.parametrize(("fault", "times"), [(403, 2), (500, 2), ("cut", 2), (503, 9)])
@looped
async def test_only_the_failed_part_is_repeated(tmp_path, s3, fault, times):
    """S3 answers an expired URL with 403."""
    async with cluster_on(tmp_path, s3.credentials) as cluster:
        left, requests = [fault] * times, []
        cluster.on_request = lambda message: requests.append(message) or message

        def on_second_part(request):
            is_second = "partNumber=2" in request.path or f"={PART}-" in str(request.headers)
            return left.pop() if is_second and left else None

        s3.fault = on_second_part
        await cluster.worker("maker", DATA).upload(HASH)
        left += [fault] * times
        assert (await cluster.read(), cluster.relayed) == (DATA, 0)
        assert len(s3.by_links) == 2 * (3 + times)
        asks_for_links = [each for each in requests if each.direct.part == 2]
        assert len(asks_for_links) == 1 + times


@looped
async def test_a_completion_that_fails_late_is_repeated(tmp_path, s3):
    async with cluster_on(tmp_path, s3.credentials) as cluster:
        await cluster.show()
        maker, s3.failing_completions = cluster.worker("maker", DATA), 1
        with pytest.raises(BucketUnavailable):
            await maker.upload(HASH)
        await maker.upload(HASH)
        assert (len(s3.by_links), cluster.relayed, blobs_in(s3)) == (3, 0, [DATA])


@looped
async def test_a_bucket_in_the_host_name_can_be_listed(tmp_path, s3):
    file = tmp_path / "bucket.toml"
    file.write_text(s3.credentials)
    options = read_options("s3://team", file)
    options.config["virtual_hosted_style_request"] = "true"
    multipart = Multipart("s3://team", options, http := BucketHttp())
    try:
        id = await multipart.begin("a/b")
        assert [each.id async for each in multipart.unfinished("a/")] == [id]
    finally:
        await http.close()


def part_of(request):
    if request.command == "PUT":
        return int(request.query["partNumber"])
    return int(request.headers["range"].removeprefix("bytes=").partition("-")[0]) // PART + 1


@looped
async def test_a_slow_part_holds_up_no_other(tmp_path, monkeypatch, s3):
    monkeypatch.setattr(direct_transfer, "PARALLEL_PARTS", 2)
    monkeypatch.setattr(direct_transfer, "BUFFER_BYTES", PART // 3)
    first_and_last = threading.Barrier(2, timeout=PATIENCE / 9)
    s3.fault = lambda request: part_of(request) == 2 or first_and_last.wait()
    async with cluster_on(tmp_path, s3.credentials) as cluster:
        await cluster.worker("maker", DATA).upload(HASH)
        assert (await cluster.read(), cluster.relayed, len(s3.by_links)) == (DATA, 0, 6)


@pytest.mark.parametrize("has_link", [True, False])
@looped
async def test_a_download_resumes_with_the_next_leader_or_frees_its_room(tmp_path, s3, has_link):
    def lose_leader_once_begun(message):
        if s3.by_links:
            raise ServerUnreachable("the leader is gone")
        return message

    async with cluster_on(tmp_path, s3.credentials) as cluster:
        await cluster.worker("maker", DATA).upload(HASH)
        reader, cluster.on_request = cluster.worker("reader"), lose_leader_once_begun
        s3.by_links, s3.fault = [], lambda request: part_of(request) == 3 and 403
        with pytest.raises(ServerUnreachable):
            await reader.fetch(HASH)
        s3.by_links, s3.fault = [], lambda request: None
        if not has_link:
            cluster.on_request = partial(replace, direct=None)
        reader.blobs.space = lambda: (len(DATA), 0)
        await reader.fetch(HASH)
        assert (reader.blobs.path(HASH).read_bytes(), len(s3.by_links)) == (DATA, int(has_link))
        assert not list(tmp_path.glob("reader/incoming/*"))


@looped
async def test_waiting_for_another_download_counts_as_progress(tmp_path, monkeypatch, s3):
    monkeypatch.setattr(direct_transfer, "MAX_DOWNLOADS", 1)
    monkeypatch.setattr(direct_transfer, "PROGRESS_INTERVAL_S", 0)
    async with cluster_on(tmp_path, s3.credentials) as cluster:
        await cluster.worker("maker", DATA).upload(HASH)
        asked = GetBlob(HASH, 0, Direct())
        link = (await cluster.leader.service.blob_handler.answer(asked, "reader")).link
        fetch, seen = partial(cluster.worker("reader").direct.fetch, HASH, len(DATA), link), []
        assert all(await asyncio.gather(*(fetch(partial(seen.append, name)) for name in "ab")))
        s3.fault = lambda request: 500
        assert not await fetch(partial(seen.append, "a failure is no progress"))
        s3.fault = lambda request: None
        assert not await fetch(partial(seen.append, "nor is the pause after it"))
        assert "".join(seen) == "ab" * 3 + "a" + "b" * 4


@pytest.mark.parametrize("is_folder", [False, True])
@looped
async def test_a_disk_that_fills_up_is_not_blamed_on_the_bucket(
    tmp_path, monkeypatch, s3, is_folder
):
    folder = f'shared_folder = "{tmp_path}/f"\ndirect_access = true', f"file://{tmp_path}/f"
    async with cluster_on(tmp_path, *(folder if is_folder else [s3.credentials])) as cluster:
        await cluster.worker("maker", DATA).upload(HASH)
        reader, free = cluster.worker("reader"), iter([len(DATA)] * 2)
        monkeypatch.setattr(reader.blobs, "space", lambda: (next(free, 0), 0))
        with pytest.raises(DiskFull):
            await reader.fetch(HASH)
        assert not list(tmp_path.glob("reader/incoming/*"))
        assert reader.direct.request() == Direct()


@pytest.mark.parametrize(
    ("fault", "problem"), [("garbled", "doesn't match its hash"), (403, "responded with 403 No")]
)
@looped
async def test_a_failed_download_comes_from_the_servers(tmp_path, s3, fault, problem):
    async with cluster_on(tmp_path, s3.credentials) as cluster:
        await cluster.worker("maker", DATA).upload(HASH)
        s3.fault = lambda request: fault
        assert await cluster.read(name="reader") == DATA
        assert (await cluster.show()).worker_problems["reader"].endswith(problem)
        assert not list(tmp_path.glob("reader/incoming/*"))


@looped
async def test_a_truncated_object_is_neither_recorded_nor_read(tmp_path, s3):
    async with cluster_on(tmp_path, s3.credentials) as cluster:

        def drop_last_part(message):
            if (asked := getattr(message, "direct", None)) and asked.etags:
                return replace(message, direct=replace(asked, etags=asked.etags[:-1]))
            return message

        cluster.on_request = drop_last_part
        await cluster.worker("maker", DATA).upload(HASH)
        assert (cluster.relayed, cluster.stored().verified) == (len(DATA), 1)
        await cluster.elect()
        s3.objects[f"a=b/{cluster.stored().name}"] = DATA[:-1]
        with pytest.raises(NotFound):
            await cluster.read()
        await cluster.worker("again", DATA).upload(HASH)
        assert await cluster.read() == DATA


@looped
async def test_a_worker_without_a_route_uses_the_servers_for_a_while(tmp_path, monkeypatch, s3):
    async with cluster_on(tmp_path, s3.credentials) as cluster:
        closed, links = f"http://127.0.0.1:{free_ports(1)[0]}", []

        def misdirect(piece):
            if piece.link is None:
                return piece
            links.append(piece.link)
            return replace(
                piece, link=replace(piece.link, url=piece.link.url.replace(s3.url, closed))
            )

        cluster.on_response = misdirect
        maker = cluster.worker("maker", DATA)
        await maker.upload(HASH)
        problem = "can't write to the bucket: Connection refused"
        assert (await cluster.show()).worker_problems == {"maker": problem}
        links.clear()
        await maker.upload(maker.blobs.put(DATA + b"2"))
        assert (links, cluster.relayed) == ([], 2 * len(DATA) + 1)

        cluster.on_response, cluster.relayed = lambda piece: piece, 0
        maker.direct._paused_until = 0
        await maker.upload(maker.blobs.put(DATA + b"3"))
        assert ((await cluster.show()).worker_problems, cluster.relayed) == ({}, 0)


@pytest.mark.parametrize("is_allowed", [False, True])
@looped
async def test_a_shared_folder_is_used_directly_only_on_request(tmp_path, is_allowed):
    shared = tmp_path / "shared"
    credentials = f'shared_folder = "{shared}"\n' + "direct_access = true" * is_allowed
    async with cluster_on(tmp_path, credentials, f"file://{shared}") as cluster:
        await cluster.worker("maker", DATA).upload(HASH)
        assert await cluster.read() == DATA
        assert cluster.relayed == (0 if is_allowed else 2 * len(DATA))
        assert [file.read_bytes() == DATA for file in shared.glob("*/blobs/*")] == [True]
        if is_allowed:  # This worker hasn't mounted it.
            cluster.on_response = lambda piece: replace(
                piece, link=piece.link and replace(piece.link, url=f"file://{tmp_path}/no/file")
            )
            maker = cluster.worker("elsewhere")
            await maker.upload(maker.blobs.put(DATA + b"2"))
            assert "No such file" in (await cluster.show()).worker_problems["elsewhere"]


@pytest.mark.parametrize(
    "seed", [0, *(pytest.param(seed, marks=pytest.mark.more_seeds) for seed in range(1, 6))]
)
@looped
async def test_every_acknowledged_blob_can_be_read_after_random_faults(
    tmp_path, monkeypatch, s3, seed
):
    monkeypatch.setattr(direct_transfer, "MIN_PAUSE_S", 0)
    rng = random.Random(seed)
    contents = {content_hash(data): data for data in (DATA, DATA + b"1", DATA + b"2")}

    def sometimes_lost(message):
        if rng.random() < 0.08:
            raise ServerUnreachable("the connection was closed")
        return message

    async def upload(worker, hash):
        for _ in range(rng.choice([1, 100])):  # After one try, the worker dies.
            with suppress(GrampusError):
                await worker.upload(hash)
                cluster.book.do(KeepListed(0, "r", 0, hash, (hash,)))
                return acknowledged.add(hash)

    async def lie():
        with suppress(GrampusError):
            await liar.upload(HASH)

    async with cluster_on(tmp_path, s3.credentials) as cluster:
        acknowledged, liar = set(), cluster.liar()
        for round in range(3):
            s3.fault = lambda request: rng.choice([None] * 8 + [403, 500, 503, "cut", "garbled"])
            cluster.on_request = cluster.on_response = sometimes_lost
            hashes = enumerate(rng.choices(list(contents), k=3))
            work = [upload(cluster.worker(f"{round}-{n}", contents[h]), h) for n, h in hashes]
            await asyncio.gather(lie(), *work)
            cluster.on_request = cluster.on_response = lambda message: message
            await cluster.elect()
            await cluster.leader.clean_after(2)
            for hash in acknowledged:
                assert await cluster.read(hash) == contents[hash]
        assert acknowledged


@pytest.mark.parametrize("rules", [(), ("expiry",)])
@looped
async def test_a_store_like_minio_with_versions_and_encryption(tmp_path, rules):
    with mock_s3("unsigned headers", "no empty source", "only KMS", "versions", *rules) as s3:
        async with cluster_on(tmp_path, s3.credentials + 'kms_key = "key"') as cluster:
            assert ("has versioning" in str((await cluster.show()).advice)) == (not rules)
            await cluster.worker("maker", DATA).upload(HASH)
            assert (cluster.relayed, blobs_in(s3)) == (0, [DATA])


@pytest.mark.parametrize(
    ("lines", "endpoint", "advice"),
    [
        ('region = "cn-north-1"', "s3.cn-north-1.amazonaws.com.cn", ""),
        ('region = "eusc-de-east-1"', "s3.eusc-de-east-1.amazonaws.eu", ""),
        ('endpoint = "https://s3.test"\naddressing = "virtual"', "team.s3.test", ""),
        ('endpoint = "https://team.s3.test"\naddressing = "virtual"', "team.s3.test", ""),
        ('endpoint = "https://team.s3.test"', "team.s3.test", 'set addressing = "virtual"'),
        ('endpoint = "https://s3.test/team/"', "s3.test/team/", "remove /team from it"),
    ],
)
def test_the_address_of_a_store(tmp_path, lines, endpoint, advice):
    (file := tmp_path / "bucket.toml").write_text(f"instance_role = true\n{lines}")
    options = read_options("s3://team/a", file)
    assert options.endpoint == f"https://{endpoint}"
    assert endpoint_advice("s3://team/a", options).partition(": ")[2] == advice


@looped
async def test_a_worker_gets_the_authorities_once_and_uses_them_for_every_link(tmp_path, s3):
    (tmp_path / "ca.pem").write_bytes(ca := certifi.contents().encode())
    async with cluster_on(tmp_path, f'{s3.credentials}\nca = "{tmp_path}/ca.pem"') as cluster:
        await cluster.worker("maker", DATA).upload(HASH)
        worker, answers = cluster.worker("reader"), []
        cluster.on_response = lambda answer: answers.append(answer) or answer
        send = worker.direct._http.send = AsyncMock(wraps=worker.direct._http.send)
        await worker.fetch(HASH)
        await worker.upload(other := worker.blobs.put(FORGED))
        worker.blobs.path(other).unlink()
        await worker.fetch(other)
        assert sum(len(each.link.ca) for each in answers if each.link) == len(ca)
        assert [call.kwargs["ca"] == ca for call in send.call_args_list] == [True] * 9
