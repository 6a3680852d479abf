"""A split result shares its unchanged columns, and no reader can tell it from a whole one."""

import asyncio
import errno
import io
import mmap
import os
import pickle
import random
import shutil
from itertools import chain, pairwise
from pathlib import Path
from types import SimpleNamespace

import numpy as np
import pytest
from msgspec.structs import replace

from grampus.api.routes.runs.pickled_results import complete_bytes
from grampus.domain.values import columns, layout
from grampus.domain.values.drafts import Draft, Hole, encode_ending, read_draft
from grampus.domain.values.hash_lists import unpack_hashes
from grampus.domain.values.references import REFERRING
from grampus.domain.values.trailer import Description, encode_trailer, read_trailer
from grampus.domain.workflow import Python, Task
from grampus.errors import NotFound
from grampus.ids import content_hash
from grampus.protocol import BlobPiece
from grampus.storage import blob_checks
from grampus.storage.blob_store import LocalBlobStore
from grampus.system.team_files import team_key
from grampus.tasks.masking.masks import Masks
from grampus.tasks.results import draft_writer
from grampus.tasks.results.draft_writer import write_draft
from grampus.tasks.results.result_writer import write_result
from grampus.tasks.spec import Spec
from grampus.tasks.values.reading import ResultReader
from grampus.worker.output.logs import AttemptLogs
from grampus.worker.output.masked_results import MaskedResults
from grampus.worker.output.results import Results
from grampus.worker.output.secret_masking.finished_files import raw_stem
from grampus.worker.process.warden_messages import Ended
from grampus.worker.staging import direct_transfer, output_reader
from grampus.worker.staging.attempt_tracking import AttemptTracking
from grampus.worker.staging.needed_blobs import BlobLost
from grampus.worker.staging.needs.inputs import fetch_references
from grampus.worker.staging.staged_attempt import StagedAttempt
from tests.support.waiting import PATIENCE

COLUMN, CHUNK = 20_000, 16 * mmap.PAGESIZE
SECRET = "correct-horse-battery"
SPEC = Spec(
    run="run", workflow="w", version=1, task=Task("a", Python("m:f")), attempt=1, fencing_token=1,
    params={}, tick=0, tz="UTC", bundle=None, inputs={},
)  # fmt: skip


def noise(seed, size=COLUMN):
    return random.Random(seed).randbytes(size)


A, B, C = map(noise, "abc")


def result_file(buffers, outline=None, **described):
    """Returns what a task writes for a list of buffers."""
    value = [pickle.PickleBuffer(bytearray(each)) for each in buffers]
    inner = pickle.dumps(value, 5, buffer_callback=lambda _: False)
    data = layout.head(len(inner)) + inner + layout.BUFFERS
    for each in buffers:
        data += layout.buffer_head(len(data), len(each)) + each
    return data + layout.END + encode_trailer(Description(**described), outline)


class Worker:
    def __init__(self, folder):
        self.folder, self.attempts = folder / "blobs", folder / "attempts"
        self.blobs, logs = LocalBlobStore(self.folder), AttemptLogs(self.attempts)
        self.blobs.space = lambda: (1 << 40, 0)
        results = Results(self.attempts, logs, self.blobs)
        masked = MaskedResults(self.attempts, logs, results)
        tracking = AttemptTracking(folder)
        self.scratch = Path(tracking.scratch_folder("run/a.1"))
        self.reader = output_reader.OutputReader(results, masked, self, tracking)
        self.uploaded, self.asked, self.moves = [], [], int

    async def is_stored(self, hash):
        self.asked.append(hash)
        return True

    async def upload(self, hash, is_column):
        if self.blobs.size(hash) < 0:
            raise NotFound(hash)
        self.uploaded.append(hash)

    def write(self, data, path, spec):
        """Writes the bytes of a result as its task would, buffer by buffer."""
        split = columns.plan_split(io.BytesIO(data))
        if split is None or spec.columns is None:
            path.write_bytes(data)
            return
        cuts = sorted(
            {0, layout.HEAD_BYTES, len(data), *chain(*((a, a + n) for a, n in split.buffers))}
        )
        held = {start: memoryview(data[start:end]) for start, end in pairwise(cuts)}
        with open(path, "w+b") as file:
            for position, part in write_draft(file, len(data), held, spec).items():
                file.seek(position)
                file.write(part)

    def finish(self, data, after=None, secret="", splits=True, drafts=True, meddle=None):
        """`data` may be a function that writes the result. `meddle` is called when that is done."""
        staged = StagedAttempt(1, SimpleNamespace(splits_columns=splits), "run/a.1", shell=False)
        staged.columns = unpack_hashes(after.columns) if after else ()
        spec = replace(SPEC, scratch=str(self.scratch), blobs=str(self.folder))
        spec = replace(spec, columns=staged.columns if splits and drafts else None)
        path = self.attempts / f"{raw_stem(staged.stem) if secret else staged.stem}.output"
        path.parent.mkdir(parents=True, exist_ok=True)
        path.unlink(missing_ok=True)
        data(path, spec) if callable(data) else self.write(data, path, spec)
        self.written = sum(each.stat().st_size for each in self.scratch.glob("column.*"))
        if meddle:
            meddle(staged, path)
        if secret:
            self.reader.mask(staged, {"secrets.s": secret})

        async def read():
            try:
                return await self.reader.read(staged, Ended(1, 0, "exit", 0, "", 0, 0, True, None))
            finally:
                self.reader.release(staged)

        found = asyncio.run(read())
        assert found.broken or not path.exists()
        shutil.rmtree(self.scratch, ignore_errors=True)
        return found

    def load(self, read):
        path = self.blobs.path(read.output.blob)
        return ResultReader("", str(self.folder)).read_input(None, str(path))

    def download(self, read):
        async def pieces(hash):
            data = self.blobs.path(hash).read_bytes()
            for start in range(0, len(data), 1024):
                yield data[start : start + 1024]

        async def join():
            backend = SimpleNamespace(blobs=SimpleNamespace(open=pieces))
            return b"".join([each async for each in complete_bytes(backend, read.output.blob)])

        return asyncio.run(join())

    def stored(self):
        return sum(self.blobs.size(hash) for hash, _ in self.blobs.hashes())


@pytest.fixture
def worker(tmp_path, monkeypatch):
    for name, value in {
        "MIN_RESULT_BYTES": COLUMN,
        "MIN_COLUMN_BYTES": COLUMN,
        "_TARGETS": ((0, COLUMN),),
        "CHUNK_BYTES": CHUNK,
    }.items():
        monkeypatch.setattr(columns, name, value)
    monkeypatch.setattr(draft_writer, "free_and_reserve", lambda _: (1 << 40, 0))
    return Worker(tmp_path)


@pytest.mark.rotates("seed", every=4)
@pytest.mark.parametrize("seed", range(12))
def test_any_chain_of_changes_reads_and_downloads_as_it_was_written(worker, monkeypatch, seed):
    draw, buffers, read = random.Random(seed), [A], None
    monkeypatch.setattr(columns, "MAX_COLUMNS", limit := draw.choice([3, 255]))
    sizes = [0, 1, 64, 7_001, COLUMN - 1, COLUMN, 2 * CHUNK - 1, 2 * CHUNK, 3 * CHUNK + 5]
    for _ in range(6):
        for new in (draw.randbytes(draw.choice(sizes)), draw.choice(buffers)):
            buffers.insert(draw.randint(0, len(buffers)), new)
        if changed := bytearray(buffers[at := draw.randrange(len(buffers))]):
            changed[draw.randrange(len(changed))] ^= 1
            buffers[at] = bytes(changed)
        read = worker.finish(data := result_file(buffers), read)
        assert 2 <= len(unpack_hashes(read.columns)) <= limit + 1
        assert {*unpack_hashes(read.columns), read.output.blob} <= set(worker.uploaded)
        for loaded, written in zip(worker.load(read), buffers, strict=True):
            assert bytes(loaded) == written
            loaded[:] = bytes(len(loaded))  # Neither an equal column nor the store may change.
        assert (worker.download(read), read.output.size) == (data, len(data))
    assert worker.finish(data).output == worker.finish(data, drafts=False).output == read.output


BATCHES = [noise(n, 3_000) for n in range(200)]
BLOCK = noise(0, 10 * CHUNK + 9)


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ([A, B, BLOCK], [C, BLOCK, B, A]),
        ([BLOCK], [BLOCK + A]),
        (BATCHES, [A[:3_000], *BATCHES]),
    ],
    ids=["columns", "a block grows", "batches"],
)
def test_only_what_has_changed_is_stored(worker, before, after):
    first, size = worker.finish(result_file(before)), worker.stored()
    files = {path: path.stat().st_ino for path in worker.folder.glob("??/*")}
    worker.finish(result_file(after), first)
    assert worker.written <= worker.stored() - size < size / 4
    assert files == {path: path.stat().st_ino for path in files}


def test_a_row_of_equal_batches_is_cut_into_columns_too(worker):
    read = worker.finish(result_file([A[:300]] * 1_000))
    assert max(map(worker.blobs.size, unpack_hashes(read.columns))) < 5 * COLUMN


def test_a_damaged_input_is_not_taken_for_its_hash(worker):
    first, damaged = worker.finish(result_file([A])), A[:999] + b"!!" + A[1001:]
    column = unpack_hashes(first.columns)[1]
    worker.blobs.path(column).write_bytes(damaged)
    worker.blobs.distrust(column)
    assert "an input, which was damaged" in worker.finish(result_file([damaged]), first).error
    assert worker.load(worker.finish(result_file([A]), first)) == [A]


def test_a_column_that_vanishes_during_a_long_upload_is_stored_again(worker, monkeypatch):
    async def upload(hash, is_column):
        await Worker.upload(worker, hash, is_column)
        if len(worker.uploaded) == 2:
            worker.blobs.path(hash).unlink()

    monkeypatch.setattr(output_reader, "RENEW_AFTER_S", 0)
    worker.upload = upload
    assert worker.load(worker.finish(result_file([A, B]))) == [A, B]


@pytest.mark.parametrize(("renew_after", "questions"), [(0, 1), (PATIENCE, 0)])
def test_the_servers_are_asked_for_a_result_again_after_a_long_upload(
    worker, monkeypatch, renew_after, questions
):
    monkeypatch.setattr(output_reader, "RENEW_AFTER_S", renew_after)
    worker.finish(result_file([b"x" * 100_000]))
    assert len(worker.asked) == questions


def test_a_lost_column_ends_the_other_fetches_and_names_its_task(worker):
    read, started = worker.finish(result_file([A, B, C])), []

    async def fetch(blob):
        started.append(blob.hash)
        if len(started) == 4:
            raise BlobLost(blob.if_lost)
        await asyncio.Future()

    async def prepare():
        invocation = SimpleNamespace(run="r1", inputs={"load": read.output})
        with pytest.raises(BlobLost, match="load"):
            await asyncio.wait_for(fetch_references(invocation, fetch, worker.blobs.path), PATIENCE)
        assert len(asyncio.all_tasks()) == 1

    asyncio.run(prepare())
    assert tuple(started) == unpack_hashes(read.columns)


@pytest.mark.parametrize(("stored", "checks"), [(COLUMN, 0), (-1, 1)])
def test_a_column_is_hashed_again_only_if_it_has_to_be_sent(worker, monkeypatch, stored, checks):
    async def ask(_):
        return BlobPiece(stored)

    monkeypatch.setattr(direct_transfer, "SMALL_BYTES", 0)
    monkeypatch.setattr(blob_checks, "SHARED_BYTES_PER_S", -1)
    hash, checked = worker.blobs.put(A), []
    worker.blobs._check = checked.append
    is_stored = asyncio.run(direct_transfer.DirectTransfer(worker.blobs, ask).upload(hash, True))
    assert (is_stored, len(checked)) == (stored >= 0, checks)


WHOLE = {
    "a column that looks like a reference": result_file([A, REFERRING + B]),
    "parts": result_file([A], b'[{"like":1,"pickle":null,"part":0}]'),
    "joins": result_file([A], joins=True),
    "cut short": result_file([A, B])[:-500],
    "no column": result_file([A[1:]]),
    "another pickle": layout.MAPPED + A,
}


@pytest.mark.parametrize("name", WHOLE)
def test_what_cannot_be_split_stays_whole(worker, name):
    read = worker.finish(WHOLE[name])
    assert (worker.blobs.path(read.output.blob).read_bytes(), read.columns) == (WHOLE[name], b"")


@pytest.mark.parametrize("reason", ["not asked", "little room", "the disk fills up", "no spare"])
def test_a_result_is_linked_if_it_may_not_be_copied(worker, reason):
    def fail():
        raise OSError(errno.ENOSPC, "full")

    if reason == "little room":
        worker.blobs.space = lambda: (3 * COLUMN, 0)
    if reason == "no spare":
        rooms = iter([1 << 40])
        worker.blobs.spare_bytes = lambda: next(rooms, COLUMN - 1)
    if reason == "the disk fills up":
        worker.blobs.begin = fail
    read = worker.finish(result_file([A, B]), splits=reason != "not asked", drafts=False)
    assert (worker.load(read), read.columns) == ([A, B], b"")


def test_a_task_cannot_name_a_column(worker):
    first = worker.finish(result_file([A]))
    index = b"\0grampus pickle\n" + worker.blobs.path(first.output.blob).read_bytes()
    for data in (index, result_file([B], needs=unpack_hashes(first.columns))):
        assert "only grampus may write" in worker.finish(data, first).error


def change_in_place(draw, arrays):
    if (array := draw.choice(arrays)).flags.writeable:
        array[draw.randrange(len(array))] += 1


def read_only(array):
    view = array.view()
    view.flags.writeable = False
    return view


def fresh(draw):
    size = draw.choice([9, 9_000, 20_000])
    return np.random.default_rng(draw.getrandbits(32)).integers(0, 1 << 60, size)


STEPS = (
    change_in_place,
    lambda draw, arrays: arrays.append(fresh(draw)),
    lambda draw, arrays: arrays.append(draw.choice(arrays)),
    lambda draw, arrays: arrays.append(draw.choice(arrays)[:]),
    lambda draw, arrays: arrays.append(draw.choice(arrays)[::-1]),
    lambda draw, arrays: arrays.append(read_only(draw.choice(arrays))),
    lambda draw, arrays: arrays.append(np.frombuffer(draw.choice(arrays).tobytes(), "int64")),
    lambda draw, arrays: draw.shuffle(arrays),
)


@pytest.mark.rotates("seed", every=4)
@pytest.mark.parametrize("seed", range(4))
def test_steps_that_write_drafts_store_what_whole_results_would_have(worker, tmp_path, seed):
    """All steps run in this process, and go on changing their arrays after they have ended."""
    draw, plain, read = random.Random(seed), Worker(tmp_path / "plain"), None
    arrays = [np.arange(135_000)]

    def write(path, spec):
        write_result(str(path), arrays, spec, str(tmp_path))

    def spoil(*_):
        for each in arrays:
            if each.flags.writeable:
                each[:] = -1

    for _ in range(5):
        for step in draw.choices(STEPS, k=3):
            step(draw, arrays)
        expected, whole = [each.copy() for each in arrays], plain.finish(write, splits=False)
        read = worker.finish(write, read, meddle=spoil)
        assert read.columns
        assert worker.download(read) == plain.blobs.path(whole.output.blob).read_bytes()
        arrays = worker.load(read)
        assert all(np.array_equal(*pair) for pair in zip(arrays, expected, strict=True))
    for hash, _ in worker.blobs.hashes():
        assert content_hash(worker.blobs.path(hash).read_bytes()) == hash


@pytest.mark.parametrize("team", ["", "sales"])
def test_a_new_column_is_linked_unless_a_team_could_still_change_it(worker, tmp_path, team):
    if team:
        worker = Worker(tmp_path / "teams" / team_key(team) / "own")
    files = []

    def keep_open(*_):
        files.extend(os.open(path, os.O_RDONLY) for path in worker.scratch.glob("column.*"))

    read = worker.finish(result_file([A, B]), meddle=keep_open)
    written = {os.fstat(fd).st_ino for fd in files}
    stored = {worker.blobs.path(hash).stat().st_ino for hash in unpack_hashes(read.columns)}
    list(map(os.close, files))
    assert (len(written), len(written & stored)) == (2, 0 if team else 2)
    assert worker.load(read) == [A, B]
    # Deleting the task's name for a file doesn't make the next reader hash it again.
    assert all(worker.blobs.is_checked(hash, 0) for hash in unpack_hashes(read.columns))


def with_holes(change):
    def meddle(staged, path):
        with open(path, "r+b") as file:
            size, holes = read_draft(file)
            file.truncate(file.seek(size))
            file.write(encode_ending(Draft(size, change(holes))))

    return meddle


@pytest.mark.parametrize("secret", ["", SECRET])
def test_a_draft_names_only_columns_of_its_own_inputs(worker, secret):
    foreign, first = worker.blobs.put(C), worker.finish(result_file([A]))
    name_it = with_holes(lambda holes: [Hole(holes[0].span, foreign)])
    read = worker.finish(result_file([A]), first, secret, meddle=name_it)
    assert (read.output, "only grampus may write" in read.error) == (None, True)


@pytest.mark.parametrize("secret", ["", SECRET])
@pytest.mark.parametrize(
    "fault", ["missing", "short", "long", "link", "pipe", "overlap", "no list", "cut", "input"]
)
def test_a_broken_draft_fails_its_attempt(worker, tmp_path, fault, secret):
    def meddle(staged, path):
        [column] = worker.scratch.glob("column.*")
        if fault in ("missing", "link", "pipe"):
            column.rename(tmp_path / "aside")
        {
            "missing": bool,
            "short": lambda: column.write_bytes(B[1:]),
            "long": lambda: column.write_bytes(B + b"!"),
            "link": lambda: column.symlink_to(tmp_path / "aside"),
            "pipe": lambda: os.mkfifo(column),
            "overlap": lambda: with_holes(lambda holes: holes * 2)(staged, path),
            "no list": lambda: with_holes(lambda _: 7)(staged, path),
            "cut": lambda: os.truncate(path, path.stat().st_size - 3),
            "input": worker.blobs.path(staged.columns[1]).unlink,
        }[fault]()

    first = worker.finish(result_file([A]))
    read = worker.finish(result_file([A, B]), first, secret, meddle=meddle)
    assert (read.output, read.broken) == (None, True)
    assert "header" not in read.error


@pytest.mark.parametrize("change", ["restart", "other columns", "no columns"])
def test_a_draft_is_stored_by_the_next_worker_of_any_release(worker, monkeypatch, change):
    def meddle(staged, path):
        staged.invocation = None
        if change == "other columns":
            monkeypatch.setattr(columns, "CHUNK_BYTES", 2 * CHUNK)
        if change == "no columns":
            monkeypatch.setattr(columns, "MIN_RESULT_BYTES", 1 << 30)

    first = worker.finish(result_file([BLOCK]))
    read = worker.finish(result_file([BLOCK, A]), first, meddle=meddle)
    assert (worker.load(read), bool(read.columns)) == ([BLOCK, A], change != "no columns")


@pytest.mark.parametrize("reason", ["little room", "no scratch folder"])
def test_a_task_writes_its_whole_result_if_it_cannot_write_a_draft(worker, monkeypatch, reason):
    if reason == "little room":
        monkeypatch.setattr(draft_writer, "free_and_reserve", lambda _: (5 * COLUMN, 2 * COLUMN))
    else:
        worker.scratch.parent.touch()
    data, seen = result_file([A, B]), []
    read = worker.finish(data, meddle=lambda _, path: seen.append(path.read_bytes()))
    assert (seen, worker.load(read)) == ([data], [A, B])


def test_a_task_whose_disk_fills_up_removes_its_columns_and_waits(worker, monkeypatch):
    def require_room(folder, size):
        if len([*worker.scratch.iterdir()]) > 1:
            raise OSError(errno.ENOSPC, "full")

    monkeypatch.setattr(draft_writer, "require_room", require_room)
    with pytest.raises(OSError, match="full"):
        worker.finish(result_file([A, B]))
    assert not [*worker.scratch.iterdir()]


def test_the_index_describes_the_result(worker):
    data = result_file([A, B], b'{"like":1,"pickle":null,"part":0}', carried=("out",))
    read = worker.finish(data)
    with worker.blobs.open_unchecked(read.output.blob) as file:
        found, outline, _ = read_trailer(file, with_outline=True)
    assert outline == b'{"like":1,"pickle":null,"part":"itself"}'
    assert (found.carried, found.complete_size) == (("out",), len(data))
    assert found.references == tuple((hash, worker.blobs.size(hash)) for hash in found.needs)


def test_a_column_is_searched_once_for_the_same_secrets(worker, monkeypatch):
    first, searched = worker.finish(result_file([A, BLOCK]), secret=SECRET), []
    monkeypatch.setattr(Masks, "find_secret", lambda _, pieces: searched.extend(pieces))
    worker.finish(result_file([A, B, BLOCK]), first, SECRET)
    assert B in b"".join(searched)
    assert sum(map(len, searched)) < 1.2 * COLUMN


def test_only_so_many_searched_columns_are_remembered(worker, monkeypatch):
    monkeypatch.setattr("grampus.worker.output.masked_results._MAX_SEARCHED_COLUMNS", 1)
    first, searched = worker.finish(result_file([A, B]), secret=SECRET), []
    worker.finish(result_file([C]), secret=SECRET)
    monkeypatch.setattr(Masks, "find_secret", lambda _, pieces: searched.extend(pieces))
    worker.finish(result_file([A, B]), first, SECRET)
    assert A in b"".join(searched)


def test_a_secret_may_be_longer_than_a_searched_column(worker):
    data, secret = result_file([A]), B.hex()
    read = worker.finish(data, worker.finish(data, secret=secret), secret)
    assert (read.error, worker.load(read)) == ("", [A])
    assert "secrets.s" in worker.finish(result_file([A, secret.encode()]), read, secret).error


@pytest.mark.parametrize("earlier", ["", "another-secret-value"])
def test_an_unchanged_column_is_searched_for_new_secrets(worker, earlier):
    worker.finish(result_file([C]), secret=SECRET)
    data = result_file([A + SECRET.encode() + B])
    read = worker.finish(data, worker.finish(data, secret=earlier), SECRET)
    assert "contains the value of secrets.s" in read.error


@pytest.mark.parametrize("at", [0, CHUNK - len(SECRET) + 1, CHUNK - 1, 3 * CHUNK - len(SECRET)])
@pytest.mark.parametrize("changed", [0, len(SECRET) - 1])
def test_a_secret_is_found_at_the_edge_of_a_searched_chunk(worker, at, changed):
    block = bytearray(BLOCK[: 3 * CHUNK])
    block[at : at + len(SECRET)] = SECRET.encode()
    leaking = result_file([block])
    block[at + changed] = 0
    first = worker.finish(result_file([block]), secret=SECRET)
    assert first.columns
    assert "contains the value of secrets.s" in worker.finish(leaking, first, SECRET).error


def test_a_whole_result_is_searched_after_a_split_one(worker):
    first = worker.finish(result_file([A]), secret=SECRET)
    assert "secrets.s" in worker.finish(result_file([SECRET.encode()]), first, SECRET).error
