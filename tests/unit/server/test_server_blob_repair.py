"""A server checks which stored files it lacks, fetches them, and says whether it is complete."""

import asyncio
from contextlib import asynccontextmanager
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest
from msgspec.structs import replace

from grampus.consensus.members import Members
from grampus.consensus.membership.completeness import is_complete
from grampus.domain.cluster.member import Member
from grampus.domain.health.files import MissingFiles
from grampus.errors import ServerUnreachable
from grampus.ids import content_hash
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.protocol import GetBlob, GetBlobs
from grampus.scheduler.workers.blob_handler import PIECE_BYTES, BlobHandler
from grampus.server.maintenance import blob_fetcher, blob_repair, blob_survey
from grampus.server.maintenance.blob_fetcher import BlobFetcher
from grampus.server.maintenance.blob_repair import BlobRepair
from grampus.server.maintenance.blob_replication import BlobReplicator
from grampus.server.maintenance.blob_survey import BlobSurvey
from grampus.storage.blob_store import LocalBlobStore
from tests.support.looped import looped
from tests.support.waiting_async import until

pytestmark = pytest.mark.raft


@pytest.fixture(autouse=True)
def small_steps(monkeypatch):
    monkeypatch.setattr(blob_survey, "PAGE_SIZE", 3)
    monkeypatch.setattr(blob_repair, "MIN_INTERVAL_S", 0.005)


class Cluster:
    """Three servers as the first one sees them: its ledger, and its connections."""

    def __init__(self, folder):
        self.stores = {id: LocalBlobStore(folder / str(id)) for id in (1, 2, 3)}
        self.named, self.in_bucket, self.down, self.downloads = set(), set(), set(), []
        servers = tuple(Member(id, f"s{id}", "h", id, id) for id in self.stores)
        members = Members(([1, 2, 3], [], [], [], False), servers)
        self.replica = SimpleNamespace(id=1, leader_id=1, members=members, read_barrier=AsyncMock())
        here = self.stores[1]
        fetcher = BlobFetcher(here, self, BlobReplicator(here, self.replica, self, self).fetch)
        survey = BlobSurvey(here, self, self.outside_bucket)
        self.repair = BlobRepair(here, self.replica, self, survey, fetcher)

    def store(self, content, *servers):
        for id in servers:
            self.stores[id].put(content)
        self.named.add(content_hash(content))
        return content_hash(content)

    def is_complete(self):
        return is_complete(self.repair.report(), self.replica.members)

    async def outside_bucket(self, hashes):
        return [hash for hash in hashes if hash not in self.in_bucket]

    async def query_with_retries(self, query, first, limit=None):
        if query is RunQueries.named_blobs:
            return sorted(hash for hash in self.named if hash > first)[:limit]
        return ["note n"] if query is RunQueries.blob_owners else sorted(self.named & {*first})

    def is_connected(self, id):
        return id not in self.down

    async def request(self, id, message, within, bulk=False):
        if id in self.down:
            raise ServerUnreachable("it is down")
        if isinstance(message, GetBlob | GetBlobs):
            self.downloads.append(type(message))
        handler = BlobHandler(self.stores[id])
        return await (handler.answer if isinstance(message, GetBlob) else handler.answer_batch)(
            message
        )

    @asynccontextmanager
    async def running(self):
        async with asyncio.TaskGroup() as group:
            task = group.create_task(self.repair.run())
            yield
            task.cancel()


@looped
async def test_it_fetches_what_is_named_and_outside_the_bucket(tmp_path):
    cluster = Cluster(tmp_path)
    wanted = {cluster.store(b"%d" % number, 2, 3) for number in range(7)}
    wanted.add(cluster.store(bytes(PIECE_BYTES + 1), 2, 3))
    cluster.stores[2].put(b"not named")
    cluster.in_bucket.add(cluster.store(b"cached", 2))
    assert not cluster.is_complete()
    assert cluster.repair.problem() == "this server is checking its files"
    async with cluster.running():
        await until(cluster.is_complete)
    assert {hash for hash, _ in cluster.stores[1].hashes()} == wanted
    assert cluster.downloads.count(GetBlobs) == 1
    assert cluster.repair.problem() == ""


@looped
async def test_a_file_is_lost_only_once_every_server_has_denied_it(tmp_path, caplog):
    caplog.set_level("INFO", "grampus.blobs")
    cluster = Cluster(tmp_path)
    cluster.store(b"nobody has it")
    cluster.down = {3}
    assert (await cluster.repair.check()).unreachable == MissingFiles(1, ("note n",))
    assert cluster.repair.problem() == "this server still lacks 1 stored file"
    assert (await cluster.repair.lost_without(3)).count == 1
    for cluster.down in (set(), {3}):
        assert (await cluster.repair.check()).lost.count == 1
        assert cluster.is_complete()
        assert (await cluster.repair.lost_without(3)).count == 0
    cluster.store(b"nobody has it", 2)
    async with cluster.running():
        cluster.down = set()
        await until(lambda: "fetched 1 stored file from other servers" in caplog.text)
        await until(lambda: cluster.is_complete() and not cluster.repair.report().lost)


@looped
async def test_it_knows_which_files_depend_on_which_server(tmp_path):
    cluster = Cluster(tmp_path)
    for content, holders in {b"a": [2], b"b": [2], b"c": [2, 3], b"d": [1], b"e": [3]}.items():
        cluster.store(content, *holders)
    assert [(await cluster.repair.lost_without(id)).count for id in (2, 3)] == [2, 1]
    assert (cluster.repair.report().lacks, cluster.repair.report().scarce) == (4, 3)


@looped
async def test_a_check_does_not_count_for_other_voters(tmp_path):
    cluster = Cluster(tmp_path)
    await cluster.repair.check()
    assert cluster.is_complete()
    cluster.replica.members = replace(cluster.replica.members, conf=([1, 2], [3], [], [], False))
    assert not cluster.is_complete()


@pytest.mark.parametrize("intact", [[3], []])
@looped
async def test_a_damaged_copy_neither_counts_nor_holds_the_server_up(tmp_path, intact):
    cluster = Cluster(tmp_path)
    hash = cluster.store(b"good", 2, *intact)
    cluster.stores[2].path(hash).write_bytes(b"bad")
    async with cluster.running():
        await until(cluster.is_complete)
    assert (cluster.stores[1].size(hash), cluster.repair.report().lost) == (
        (4, 0) if intact else (-1, 1)
    )


@looped
async def test_a_check_only_looks_and_asks_only_the_other_members(tmp_path):
    cluster = Cluster(tmp_path)
    cluster.store(b"a", 2, 3)
    cluster.replica.members = replace(cluster.replica.members, lost=(3,))
    cluster.request = AsyncMock(wraps=cluster.request)
    assert (await cluster.repair.lost_without(2)).count == 1
    assert [(x.args[0], x.args[1].only_looks) for x in cluster.request.mock_calls] == [(2, True)]


@pytest.mark.parametrize(("slow_s", "most"), [(-1, 1), (3600, blob_fetcher.MAX_REQUESTS)])
@looped
async def test_a_slow_link_gets_one_request_at_a_time(tmp_path, monkeypatch, slow_s, most):
    running, counts = set(), []

    async def fetch_one(hash):
        running.add(hash)
        await asyncio.sleep(0)
        counts.append(len(running))
        running.remove(hash)
        return True

    monkeypatch.setattr(blob_fetcher, "SLOW_REQUEST_S", slow_s)
    cluster = Cluster(tmp_path)
    wanted = {
        str(number): blob_survey.Wanted(PIECE_BYTES + 1, frozenset([2])) for number in range(20)
    }
    assert await BlobFetcher(cluster.stores[1], cluster, fetch_one).fetch(wanted, str) == 20
    assert max(counts) == most
