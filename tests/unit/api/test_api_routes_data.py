"""The routes for quotas, the bucket, and the inputs and results of tasks, on a mock backend."""

import io
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import msgspec
import pytest

from grampus.api.routes import quotas, storage
from grampus.api.routes.runs import inputs, pickled_results
from grampus.api.schemas.quotas import QuotaRequest
from grampus.domain.run import Value
from grampus.domain.values.references import REFERRING
from grampus.domain.values.trailer import Description
from grampus.errors import InvalidInput, NotFound
from grampus.ledger.bucket.commands import SetBucket, UnsetBucket
from grampus.ledger.quotas.commands import SetQuota
from grampus.protocol import Invocation
from tests.support.looped import looped

INVOCATION = Invocation(
    run="r", workflow="w", version=1, task="t", attempt=1, fencing_token=1, spec=b"{}",
    params=b"{}", tick=0, tz="UTC", bundle="code", inputs={"a": Value("json", b"12", None, 2)},
    files={"a": "files", "lost": "lost"},
)  # fmt: skip
BLOBS = {"code": b"the code", "files": b"the files", "refers": REFERRING + b"to code"}


class Blobs:
    async def open(self, hash):
        yield BLOBS[hash][:-3]
        yield BLOBS[hash][-3:]

    async def open_file(self, hash):
        if hash not in BLOBS:
            raise NotFound(hash)
        return io.BytesIO(BLOBS[hash])

    async def read_trailer(self, hash):
        return pickled_results.read_trailer(await self.open_file(hash))


@pytest.fixture
def backend(monkeypatch):
    backend = AsyncMock(blobs=Blobs(), clock=Mock(now=lambda: 5))
    backend.read_invocation.return_value = INVOCATION
    backend.reads.query.return_value = [
        SimpleNamespace(pattern=pattern, slots=slots, gpus=None, priority=None)
        for pattern, slots in (("bi_*", 1), ("ml_*", 2))
    ]
    backend.propose.return_value = [None]
    monkeypatch.setattr(storage, "StorageAnswer", Mock())
    return backend


async def joined(pieces):
    return b"".join([piece async for piece in pieces])


@looped
async def test_a_team_sees_only_the_quotas_that_affect_it(backend):
    rights = Mock(visible=Mock(is_affected_by=lambda pattern: pattern == "ml_*"))
    assert [each.pattern for each in (await quotas.get_quotas(backend, rights)).items] == ["ml_*"]


@looped
async def test_a_quota_is_set_and_answered_for_the_named_team(backend):
    answer = await quotas.put_quota(backend, "ml_*", QuotaRequest(slots=2, gpus=3, priority=4))
    backend.propose.assert_awaited_once_with(SetQuota(5, "ml_*", 2, 3, 4))
    assert (answer.pattern, answer.slots) == ("ml_*", 2)


@pytest.mark.parametrize("pattern", ["*", "a*b", "a b"])
@looped
async def test_a_quota_needs_a_team(backend, pattern):
    with pytest.raises(InvalidInput):
        await quotas.put_quota(backend, pattern, QuotaRequest(slots=1))
    backend.propose.assert_not_called()


@looped
async def test_a_bucket_is_set_only_after_its_check_and_abandoned_only_on_request(backend):
    backend.storage.prepare.side_effect = [NotFound("no bucket"), "s3://checked"]
    with pytest.raises(NotFound):
        await storage.put_storage(backend, Mock(url="s3://wrong"))
    await storage.put_storage(backend, Mock(url="s3://checked/"))
    await storage.delete_storage(backend)
    await storage.delete_storage(backend, abandon=True)
    proposed = [each.args[0] for each in backend.propose.await_args_list]
    assert proposed == [SetBucket(5, "s3://checked"), UnsetBucket(5, False), UnsetBucket(5, True)]


@looped
async def test_an_invocation_names_its_inputs_without_their_data(backend):
    answer = await inputs.get_inputs(backend, "r", "t")
    sent = msgspec.msgpack.decode(answer.body, type=Invocation)
    assert sent == msgspec.structs.replace(INVOCATION, inputs={"a": Value("json", None, None, 2)})


@pytest.mark.parametrize("part", ["code", "files"])
@looped
async def test_code_and_files_are_downloaded_from_their_own_archives(backend, part):
    answer = await inputs.get_inputs(backend, "r", "t", part, "a")
    assert await joined(answer.body_iterator) == BLOBS[part]


@pytest.mark.parametrize(("part", "name"), [("input", "b"), ("files", "b"), ("files", "lost")])
@looped
async def test_a_missing_input_is_reported_before_the_download_begins(backend, part, name):
    with pytest.raises(NotFound):
        await inputs.get_inputs(backend, "r", "t", part, name)


@looped
async def test_a_result_is_sent_with_the_results_that_it_refers_to(backend, monkeypatch):
    parts = {REFERRING + b"top": [b"<", "refers", "files", b">"], BLOBS["refers"]: ["code", b", "]}
    monkeypatch.setattr(pickled_results, "fill_in", parts.__getitem__)
    sent = await joined(pickled_results.complete_bytes(backend, REFERRING + b"top"))
    assert sent == b"<the code, the files>"


@pytest.mark.parametrize(
    "value", [Value("pickle", b"x", None, 8), Value("pickle", None, "code", 8)]
)
@looped
async def test_the_trailer_of_a_pickle_decides_its_size_and_expiry(backend, monkeypatch, value):
    found = [Description(), Description(complete_size=90), Description(expired="too old")]
    trailers = [Mock(description=each) for each in found]
    monkeypatch.setattr(pickled_results, "read_trailer", Mock(side_effect=trailers))
    assert (await pickled_results.describe(backend, value)).complete_size == 8
    assert (await pickled_results.describe(backend, value)).complete_size == 90
    with pytest.raises(NotFound, match="too old"):
        await pickled_results.describe(backend, value)
