"""The server's side of the MLflow address: artifacts, curves and the journal."""

import io
import json
from contextlib import nullcontext
from unittest.mock import AsyncMock, Mock
from urllib.parse import urlencode

import pytest
from fastapi import Request

from grampus.api.experiments import artifacts, curves, journal, registration
from grampus.api.experiments.artifacts import Artifact
from grampus.api.experiments.source_tags import with_source_tags
from grampus.api.lineage_recording import measure_versions
from grampus.api.routes import mlflow
from grampus.api.warning_header import warning_headers
from grampus.domain.access.caller import Caller, CallerKind, node_caller
from grampus.domain.access.roles import Grant, Role
from grampus.domain.model import ModelFile, ModelOrigin
from grampus.errors import (
    Forbidden,
    NotFound,
    OutcomeUnknown,
    Overloaded,
    Refused,
    ServerUnreachable,
    UsageError,
)
from grampus.experiments.messages import TORN, Apply, Clear, RegistryChange, Reply, VersionMetrics
from grampus.ids import content_hash
from grampus.ledger.experiments import queries
from grampus.ledger.experiments.commands import Change, ChangeExperiments, PutArtifact
from grampus.ledger.models import commands
from grampus.protocol import LogChunk, ReadLog
from grampus.tasks.tracking.mlflow_runs import as_pairs, read_pairs
from tests.support.looped import looped

NOW = 10**12


async def pieces(*data):
    for each in data:
        yield each


@pytest.fixture
def backend():
    """Each of its blobs contains its own name."""
    backend = AsyncMock(clock=Mock(now=lambda: NOW), entropy=bytes)
    backend.propose.return_value = [True]
    backend.blobs.open = lambda hash: pieces(hash.encode())
    backend.blobs.least_spare_bytes.return_value = "", 4
    return backend


@pytest.fixture
def book(backend, tmp_path):
    """A journal whose process knows the experiment `ml_a`."""
    book = journal.Journal(backend, tmp_path)
    answer = Reply(body=json.dumps({"experiment": {"name": "ml_a"}}).encode())
    book.process = AsyncMock(is_running=True, ask=AsyncMock(return_value=answer))
    backend.reads.query.return_value = []
    return book


def proposed(backend):
    return [call.args[0] for call in backend.propose.await_args_list]


def caller(role, pattern="ml_*", kind="token"):
    return Caller(kind=CallerKind(kind), name="ada", grants=(Grant(Role(role), pattern),))


@pytest.mark.parametrize(
    "path", ["", "./", "1/../2", "1/a\0", "1/" + "é" * 128, "1/" * 511 + "abc"], ids=range(6)
)
def test_bad_paths_of_artifacts_are_refused(book, path):
    with pytest.raises(UsageError):
        Artifact(book, node_caller(), path)


def test_a_path_may_reach_both_limits(book):
    path = "1/" * 383 + "ab/" + "c" * 255
    assert Artifact(book, node_caller(), f"/./{path}/").path == path


@pytest.mark.parametrize(
    ("who", "expected"),
    [
        (caller("viewer"), ["read"]),
        (caller("operator"), ["read"]),
        (caller("operator", kind="task"), ["read", "write", "delete"]),
        (caller("author"), ["read", "write", "delete"]),
        (caller("author", "hr_*"), []),
    ],
)
@looped
async def test_who_may_use_artifacts(book, who, expected):
    artifact, allowed = Artifact(book, who, "1/a"), []
    uses = {"read": artifact.files, "write": lambda: artifact.write(pieces())}
    for name, use in (uses | {"delete": artifact.delete}).items():
        try:
            await use()
        except Forbidden:
            continue
        allowed.append(name)
    assert allowed == expected


@pytest.mark.parametrize(
    ("path", "status"), [("1/a", 404), ("\u0661/a", 200), ("registry/m/1", 200)]
)
@looped
async def test_artifacts_are_written_only_to_experiments(book, path, status):
    book.process.ask.return_value.status = status
    with pytest.raises(NotFound, match="is in no experiment"):
        await Artifact(book, node_caller(), path).write(pieces())


@pytest.mark.parametrize(
    ("who", "error", "text"),
    [
        (caller("operator"), Forbidden, "needs the role author"),
        (caller("author", "hr_*"), NotFound, "that ada may see"),
        (caller("author"), NotFound, "has no version 1"),
        (caller("viewer", kind="task"), NotFound, "has no version 1"),
    ],
)
@looped
async def test_who_may_ask_for_the_files_of_a_model(book, backend, who, error, text):
    backend.reads.query.return_value = None
    with pytest.raises(error, match=text):
        await Artifact(book, who, "registry/ml_a/1").files()


@looped
async def test_a_folder_lists_its_own_entries_up_to_a_limit(book, backend, monkeypatch):
    book.turn = nullcontext
    files = [ModelFile(f"1/{path}", 3, ()) for path in ("a", "a/z", "a/d/x", "a/d/y", "ab/c")]
    backend.reads.query.side_effect = lambda query, *args: query(None, *args)
    monkeypatch.setattr(artifacts, "read_artifacts", lambda queries, top, limit: files[:limit])
    folder = Artifact(book, node_caller(), "1/a")
    monkeypatch.setattr(artifacts, "MAX_LISTED", 5)
    assert json.loads(await folder.describe(artifacts.encode_entries))["files"] == [
        {"path": "d", "is_dir": True},
        {"path": "z", "is_dir": False, "file_size": 3},
    ]
    monkeypatch.setattr(artifacts, "MAX_LISTED", 4)
    with pytest.raises(Refused, match="more than 4 files"):
        await folder.describe(artifacts.encode_entries)


@looped
async def test_an_artifact_is_cut_into_parts_while_there_is_room(book, backend, monkeypatch):
    async def add(part):
        data = b"".join([piece async for piece in part])
        return content_hash(data), len(data)

    backend.blobs.add = add
    monkeypatch.setattr(artifacts, "PART_BYTES", 4)
    artifact = Artifact(book, node_caller(), "1/a")
    await artifact.write(pieces(b"abc", b"defghi"))
    backend.blobs.least_spare_bytes.return_value = "", 3
    with pytest.raises(Refused, match="almost full"):
        await artifact.write(pieces(b"abcd"))
    parts = tuple(map(content_hash, (b"abcd", b"efgh", b"i")))
    assert proposed(backend) == [PutArtifact(NOW, "1/a", 9, parts)]


def attempt(session, n=1, ended=NOW, hash=""):
    return queries.Curves(session, n, "r", "t", 1, "w", "FAILED", 0, ended, b"{}", b"", hash, 0)


@pytest.mark.parametrize(
    ("answers", "age", "expected"),
    [
        ([LogChunk(0, b"a", False), LogChunk(5, b"b", True, skipped=4)], 0, b"a\nb"),
        ([LogChunk(0, b"a" * 65_536, True)], 0, b"a" * 65_536),
        ([NotFound("gone")], 0, b""),
        ([LogChunk(0, b"a", False), LogChunk(1, b"", False)], 0, None),
        ([ServerUnreachable("down")], curves.PATIENCE_MS - 1, None),
        ([ServerUnreachable("down")], curves.PATIENCE_MS, b""),
    ],
    ids=["gap", "large", "gone", "incomplete", "awaited", "given up"],
)
@looped
async def test_a_stream_is_kept_awaited_or_given_up(backend, answers, age, expected):
    backend.reads.query.return_value = [attempt(3, 4, NOW - age)]
    backend.read_log.side_effect = answers
    await curves.keep_curves(backend)
    hash = content_hash(expected) if expected else ""
    kept = [] if expected is None else [(((3, 4), hash),)]
    assert [each.streams for each in proposed(backend)] == kept
    stored = [call.args[0] for call in backend.blobs.put.await_args_list]
    stored += [each for call in backend.blobs.put_many.await_args_list for each in call.args[0]]
    assert stored == ([hash] if hash else [])


@looped
async def test_a_silent_worker_is_asked_once_and_holds_up_no_other(backend, monkeypatch):
    monkeypatch.setattr(queries, "PAGE", 2)
    backend.reads.query.side_effect = [[attempt(1, 1), attempt(1, 2)], [attempt(2)]]
    backend.read_log.side_effect = [ServerUnreachable("down"), LogChunk(0, b"", True)]
    await curves.keep_curves(backend)
    assert [call.args[2] for call in backend.reads.query.await_args_list] == [0, 2]
    assert [each.streams for each in proposed(backend)] == [(((2, 1), ""),)]


@pytest.mark.parametrize(
    ("stream", "offset", "from_worker", "expected"),
    [
        ("metrics", 0, LogChunk(0, b"w", True, size=1), LogChunk(0, b"w", True, size=1)),
        ("metrics", 1, LogChunk(0, b"", True), LogChunk(1, b"bc", False, size=4)),
        ("metrics", 2, NotFound("gone"), LogChunk(2, b"cd", True, size=4)),
        ("metrics", 9, NotFound("gone"), LogChunk(4, b"", True, size=4)),
        ("stdout", 0, LogChunk(0, b"", True), LogChunk(0, b"", True)),
    ],
)
@looped
async def test_a_blob_stands_in_for_lost_metrics(backend, stream, offset, from_worker, expected):
    backend.reads.query.return_value, backend.read_log.side_effect = "hash", [from_worker]
    backend.blobs.open_file.return_value = io.BytesIO(b"abcd")
    request = ReadLog(1, 1, "r", "t", 1, stream, offset, 2)
    assert await curves.read_log_or_blob(backend, request) == expected


@looped
async def test_a_turn_begins_by_catching_up(book, backend, monkeypatch):
    monkeypatch.setattr(queries, "PAGE", 2)
    page = [Change(1, "a", 0, (), b"one"), Change(2, "b", 0, ("two", "three"), b"")]
    backend.reads.query.side_effect = [None, page, [Change(3, "c", 0, (), b"four")]]
    book.process.ask.side_effect = lambda sent: Reply(position=getattr(sent, "position", (0, "")))
    async with book.turn():
        assert [call.args[0] for call in book.process.ask.await_args_list] == [
            Clear(), Apply([b"one"], TORN), Apply([b"two"], TORN), Apply([b"three"], (2, "b")),
            Apply([b"four"], (3, "c")),
        ]  # fmt: skip
    assert [call[0] for call in backend.mock_calls[:2]] == ["barrier", "reads.query"]
    assert backend.reads.query.await_args.args[1:] == (2, "b")


@looped
async def test_a_request_that_gives_up_waiting_frees_its_place(book, monkeypatch):
    monkeypatch.setattr(journal, "MAX_WAITING", 1)
    monkeypatch.setattr(journal, "WAIT_S", 0)
    for _ in range(2):
        async with book.turn():
            with pytest.raises(Overloaded):
                await book.turn().__aenter__()
    monkeypatch.setattr(journal, "MAX_WAITING", 0)
    with pytest.raises(Overloaded):
        await book.turn().__aenter__()


@pytest.mark.parametrize("is_blob", [False, True])
@looped
async def test_a_change_is_appended_with_its_consequences(book, backend, is_blob):
    data = b"x" * (journal.INLINE_BYTES + is_blob)
    reply = Reply(200, b"", data, RegistryChange("CreateModelVersion", "m", 3), ("1/a",), (4, "d"))
    backend.propose.return_value = [False]
    assert not await book.append(reply, "command", ((1, 2),))
    content = ((content_hash(data),), b"") if is_blob else ((), data)
    change = Change(5, "0" * 16, len(data), *content)
    assert proposed(backend) == [ChangeExperiments(NOW, change, "command", 3, ("1/a",), ((1, 2),))]


@looped
async def test_only_the_curves_that_were_added_count_as_listed(book, backend, monkeypatch):
    monkeypatch.setattr(journal, "_STREAM_BYTES", 4)
    book.turn = lambda is_use: pytest.fail("this is upkeep") if is_use else nullcontext()
    kept = [attempt(1, n, hash=hash) for n, hash in enumerate(["abcd", "", "e", "f"])]
    backend.reads.query.side_effect = [kept, kept, kept[3:], kept[3:], []]
    await book.list_curves()
    assert [each.listed for each in proposed(backend)] == [((1, 0), (1, 1), (1, 2)), ((1, 3),)]


@pytest.mark.parametrize(
    ("kind", "expected"),
    [
        ("SetRegisteredModelAlias", commands.SetModelAlias(NOW, "m", "best", 3, None, "ada")),
        ("DeleteRegisteredModelAlias", commands.DeleteModelAlias(NOW, "m", "best", None, "ada")),
        ("DeleteModelVersion", commands.DeleteModelVersion(NOW, "m", 3, "ada")),
        ("DeleteRegisteredModel", commands.DeleteModel(NOW, "m", "ada")),
    ],
)
@looped
async def test_the_registry_follows_mlflow(backend, kind, expected):
    asked = RegistryChange(kind, "m", 3, "best")
    assert await registration.registry_command(backend, asked, None, None, "ada") == expected


def request(name="ada", key="k", method="POST", query=""):
    headers = {"Idempotency-Key": key}
    scope = {"caller": node_caller(name)}
    return Mock(scope=scope, headers=headers, method=method, url=Mock(query=query))


@pytest.fixture
def call(book, monkeypatch):
    """Sends a request to the MLflow address. Returns the reply."""
    monkeypatch.setattr(mlflow, "caller_of", lambda request: request.scope["caller"])

    async def call(path="/runs/create", body=b"{}", **options):
        monkeypatch.setattr(mlflow, "read_body", lambda *_: pieces(body))
        return await mlflow._call(book, request(**options), path)

    return call


@pytest.mark.parametrize(
    "path",
    [
        "/console/table", "/runs/search", "/experiments/search", "/logged-models/search",
        "/registered-models/search", "/model-versions/search",
    ],
)  # fmt: skip
@looped
async def test_a_large_search_is_refused_before_it_waits(book, backend, call, path):
    for fields in (
        *({"filter": f"tags.a{term} and " * 61} for term in (">0", " iLike 'a'", " IS NULL")),
        {"filter": "metrics.a>0 " * 60, "order_by": ["name"]},
        {"filter": f"tags.a = '{'x' * 128_000}'"},
        {"order_by": ["(" * 12_001]},
        {"orderBy": ["name"] * 61},
        {"experiment_ids": ["1"] * 10_001},
    ):
        text = json.dumps(fields)
        for options in (
            {"body": text.encode()},
            {"body": json.dumps(text).encode()},
            {"method": "GET", "query": urlencode(fields, doseq=True)},
        ):
            with pytest.raises(UsageError, match="search"):
                await call(path, **options)
    with pytest.raises(UsageError, match="bytes"):
        await call(path, b" " * 2_000_000)
    assert not backend.barrier.called
    assert not book.process.ask.called


@looped
async def test_quoted_texts_and_lists_of_ids_are_no_conditions(call):
    ids = ", ".join([f"'{'a' * 32}'"] * 3_300)
    text = "tags.`a = b` != 'in > is' and params.in >= \"=\" and " * 29 + f"run_id IN ({ids})"
    body = json.dumps({"filter": text, "order_by": ["name"]}).encode()
    assert (await call("/logged-models/search", body)).status == 200


@pytest.mark.parametrize(
    ("method", "path", "query", "passed", "ignored"),
    [
        ("POST", "/x", "", b"[1]", []),
        ("POST", "/x", "a=1", b"[1]", [b"query"]),
        ("GET", "/x", "", b"[1]", []),
        ("GET", "/x", "a=1", b"", [b"body"]),
        ("GET", "/console/x", "", b"", [b"body"]),
    ],
)
@looped
async def test_what_mlflow_would_ignore_gets_a_warning(method, path, query, passed, ignored):
    scope = {
        "type": "http", "method": method, "path": path, "query_string": query.encode(),
        "headers": [(b"content-length", b"3")], "caller": node_caller(),
    }  # fmt: skip
    receive = AsyncMock(return_value={"type": "http.request", "body": b"[1]"})
    assert await mlflow._read_fields(Request(scope, receive), path) == passed
    assert [text.split()[1] for _, text in warning_headers(scope)] == ignored


@looped
async def test_a_reply_leaves_only_after_its_change_is_committed(book, backend, call, monkeypatch):
    book.process.ask.side_effect = [Reply(body=bytes([n]), change=b"c") for n in range(5)]
    backend.propose.side_effect = [[False], OutcomeUnknown("lost"), [True], [False], [False]]
    assert (await call()).body == b"\2"
    monkeypatch.setattr(mlflow, "MAX_ROUNDS", 2)
    with pytest.raises(Overloaded):
        await call()


@pytest.mark.parametrize(
    "other", [{"name": "bob"}, {"key": "x"}, {"method": "PUT"}, {"path": "/x"}, {"body": b"[]"}]
)
@looped
async def test_only_the_same_request_of_the_same_caller_is_a_repetition(book, call, other):
    for options in ({}, {}, other):
        await call(**options)
    first, again, different = (each.args[0].key for each in book.process.ask.await_args_list)
    assert first == again != different


@looped
async def test_the_git_tags_that_the_code_has_set_stay(backend):
    backend.reads.query.return_value = Mock(commit="abc", branch="main", dirty=True), "ada"

    async def tags_after(given):
        body = json.dumps({"tags": as_pairs(given)}).encode()
        sent = await with_source_tags(backend, ModelOrigin("r", "w", "fit", 1), body)
        return read_pairs(json.loads(sent)["tags"])

    own = {"mlflow.source.git.commit": "def", "mlflow.user": "bob"}
    assert await tags_after(own) == own
    own = {"mlflow.source.git.branch": "mine", "mlflow.source.git.dirty": "false"}
    assert await tags_after(own) == own | {"mlflow.source.git.commit": "abc", "mlflow.user": "ada"}


@looped
async def test_late_metrics_are_proposed(backend):
    await measure_versions(backend, [VersionMetrics("m", 1, {"auc": 0.9})], "ada")
    assert [each.model for each in proposed(backend)] == ["m"]
