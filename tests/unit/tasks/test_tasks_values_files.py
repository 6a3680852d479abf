"""Pickled results arrive unchanged, carry their files, and describe themselves."""

import asyncio
import io
import os
import pickle
import random
import tempfile
import tracemalloc
from dataclasses import dataclass
from decimal import Decimal
from importlib.util import find_spec
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import numpy as np
import pandas as pd
import pyarrow as pa
import pyarrow.csv
import pytest

from grampus.domain.run import OUTPUT_NOT_KEPT
from grampus.domain.values.columns import plan_split
from grampus.domain.values.layout import MAPPED
from grampus.domain.values.references import REFERRING
from grampus.domain.values.trailer import Description, encode_trailer, read_trailer
from grampus.domain.workflow import Python, Task
from grampus.scheduler.work.result_list import trailer_of_json
from grampus.sdk.local_run.results import Inspection, passed_on
from grampus.system import disk_space
from grampus.system.file_times import UNMODIFIED_MTIME_NS
from grampus.tasks import secret_values
from grampus.tasks.dynamic.arguments import OwnFolders, encode_arguments
from grampus.tasks.failure import TaskFailure
from grampus.tasks.results.output import MalformedOutput, read_output
from grampus.tasks.results.result_writer import write_result
from grampus.tasks.spec import Spec
from grampus.tasks.values import carried_files, pickler, room
from grampus.tasks.values.preview import preview_of
from grampus.tasks.values.reading import ResultReader
from grampus.worker.staging.staged_attempts import RunningAttempt
from grampus.worker.staging.waiting_results import WaitingResults

SECRET = "correct horse battery staple"


@pytest.fixture
def store(tmp_path, monkeypatch):
    """Writes a result as a task does, and returns the file that a worker would store."""
    (own := tmp_path / "own").mkdir()
    monkeypatch.chdir(own)
    spec = Spec(
        run="r", workflow="w", version=1, task=Task("t", Python("m:f")), attempt=1, fencing_token=1,
        params={}, tick=0, tz="UTC", bundle=str(own), inputs={}, scratch=str(tmp_path / "scratch"),
    )  # fmt: skip

    def store(value):
        path = tmp_path / "output"
        write_result(str(path), value, spec, str(own))
        with open(path, "rb") as file:
            offset = read_output(file, shell=False).offset
        if offset:
            path.write_bytes(path.read_bytes()[offset:])
        return path

    return store


def load(path):
    return ResultReader(str(path.parent / "reader")).read_input(None, str(path))


@pytest.mark.parametrize("repeat", [1, 20_000])
def test_an_awkward_frame_arrives_unchanged_with_any_reader(store, repeat):
    frame = pd.DataFrame(
        {
            "big": pd.Series([2**70, None], dtype=object),
            "dicts": [{"a": 1}, {"b": Decimal("1.10")}],
            "text": ["é", None],
            "kind": pd.Categorical(["b", "a"], ordered=True),
            "count": pd.array([1, None], dtype="Int64"),
            "at": pd.to_datetime(["2026-03-29", None]).tz_localize("Europe/Paris"),
            (1, 2): [1j, np.nan],
        }
    ).iloc[[0, 1] * repeat]
    path = store(frame)
    for found in (load(path), pickle.loads(path.read_bytes())):
        assert found.equals(frame)
        assert found.dtypes.equals(frame.dtypes)
    assert read_trailer(io.BytesIO(path.read_bytes())).description.preview.rows[0][-1] == "1j"


@pytest.mark.parametrize("order", "CF")
def test_a_large_array_is_not_copied_and_changes_stay_private(store, order):
    array = np.arange(4_000_000.0).reshape((2000, 2000), order=order)
    tracemalloc.start()
    try:
        found = load(path := store(array))
        assert tracemalloc.get_traced_memory()[1] < array.nbytes / 10
    finally:
        tracemalloc.stop()
    assert found.ctypes.data % 64 == 0
    found += 1
    assert np.array_equal(load(path), array)


def test_a_slice_leaves_the_other_rows_behind(store):
    table = pa.table({"n": np.arange(100_000), "text": ["a", None] * 50_000}).slice(7, 5)
    assert store(table).stat().st_size < 2_000
    assert load(store(table)).equals(table)


@dataclass
class Model:
    folder: Path
    script: Path
    elsewhere: list[Path]


def test_each_reader_gets_its_own_copy_of_returned_files(store):
    Path("out/sub").mkdir(parents=True)
    Path("out/sub/run").write_text("hi")
    Path("out/sub/run").chmod(0o755)
    Path("out.txt").touch()
    others = [Path("/usr"), Path("missing"), Path("..")]
    path = store(Model(Path("out"), Path("out/sub/run").resolve(), others))
    load(path).script.write_text("changed")
    found = load(path)
    assert found.script == found.folder / "sub/run"
    assert (found.script.read_text(), found.elsewhere) == ("hi", others)
    assert os.access(found.script, os.X_OK)
    assert os.listdir(found.folder.parent) == ["out"]


@pytest.mark.parametrize(
    "make", [os.mkfifo, lambda path: path.symlink_to("x"), lambda path: path.write_text(SECRET)]
)
def test_a_file_that_cannot_travel_is_named(store, monkeypatch, make):
    monkeypatch.setattr(secret_values, "_held", secret_values.SecretValues({"secrets.k": SECRET}))
    Path("out").mkdir()
    make(Path("out/odd"))
    with pytest.raises(TaskFailure, match="can't return out/odd") as failure:
        store({"folder": Path("out")})
    assert OUTPUT_NOT_KEPT in failure.value.names


def test_a_lazy_frame_is_refused(store):
    result = {"rows": type("LazyFrame", (), {"__module__": "polars.lazyframe.frame"})()}
    with pytest.raises(TaskFailure, match=r"call \.collect"):
        store(result)
    with pytest.raises(TaskFailure, match=r"call \.collect"):
        passed_on(result, 0, bool, Inspection({}))


def test_a_result_waits_for_room_and_the_worker_says_so(store, tmp_path, monkeypatch, capsys):
    free, reasons = iter([1 << 30, 1 << 30, 0, 0, 0]), {}
    running, transfer = [RunningAttempt(7, "scratch", 0)], AsyncMock(blobs=Mock())
    worker = WaitingResults(running.copy, tmp_path.joinpath, transfer, reasons.__setitem__)
    monkeypatch.setattr(disk_space, "free_and_reserve", lambda _: (next(free, 1 << 30), 0))
    clock = SimpleNamespace(monotonic=float, sleep=lambda _: asyncio.run(worker.check()))
    monkeypatch.setattr(room, "time", clock)
    monkeypatch.setenv("GRAMPUS_ATTEMPT", "1")
    assert load(store(np.ones(200_000))).sum() == 200_000
    assert "no room for its result" in capsys.readouterr().err
    assert "no room for its result" in reasons[7]
    asyncio.run(worker.check())
    assert reasons == {7: ""}
    transfer.disk.make_room.assert_awaited_once()
    transfer.blobs.make_way.assert_called_once()


def test_another_version_of_a_library_is_a_warning(store, monkeypatch, capsys):
    path = store(np.ones(3))
    monkeypatch.setattr(np, "__version__", "99.1.0")
    load(path)
    assert "has numpy 99.1, but reads a result" in capsys.readouterr().err


def test_a_task_cannot_return_references():
    with pytest.raises(MalformedOutput):
        read_output(io.BytesIO(b"\0grampus pickle\n" + REFERRING), shell=False)


needs_polars = pytest.mark.skipif(not find_spec("polars"), reason="needs: pip install polars")


@pytest.mark.parametrize(
    ("library", "make"),
    [
        ("pandas", "DataFrame"),
        pytest.param("polars", "DataFrame", marks=needs_polars),
        pytest.param("pyarrow", "table", marks=pytest.mark.serving),
    ],
)
def test_the_preview_of_a_table(library, make):
    table = getattr(pytest.importorskip(library), make)({"n": [*range(30)], "s": ["a\n"] * 30})
    preview = preview_of(table)
    assert (preview.shape, len(preview.rows), preview.rows[1]) == ((30, 2), 20, ("1", "a\\n"))
    assert str(preview.columns[0]).lower() == "('n', 'int64')"
    assert preview_of(table["n"]).rows[2] == ("2",)


def test_a_column_that_python_cannot_represent_leaves_the_others_visible():
    preview = preview_of(pa.table({"at": pa.array([10**15], pa.timestamp("s")), "n": [7]}))
    assert (preview.shape, preview.rows) == ((1, 2), (("?", "7"),))


def test_the_preview_of_a_slice_has_its_row_labels():
    assert preview_of(pd.DataFrame({"n": [5, 6, 7]}).tail(1)).rows == (("2", "7"),)


def test_the_preview_of_other_values():
    value = {"mean": np.float64(0.5), "grid": np.ones((3, 2)), "other": object()}
    assert preview_of(value).text == (
        "{'mean': 0.5, 'grid': <numpy.ndarray 3 x 2>, 'other': <object>}"
    )
    (loop := []).extend([loop] * 50)
    assert len(preview_of(loop).text) < 2_000


def test_a_preview_shows_no_part_of_a_secret(store, monkeypatch):
    monkeypatch.setattr(secret_values, "_held", secret_values.SecretValues({"secrets.k": SECRET}))
    # NumPy stores text as UTF-32, so only the preview could reveal it.
    assert b"correct" not in store(np.array([SECRET, "x" * 45 + SECRET])).read_bytes()


def test_the_newest_file_of_a_returned_folder_stays_the_newest(store):
    names = ["e2", "e9", "e10", "e1"]
    for second, name in enumerate(names):
        Path("out", name).mkdir(parents=True)
        Path("out", name, "weights").touch()
        for path in f"out/{name}/weights", f"out/{name}":
            os.utime(path, (second, second))
    folder = ResultReader().read_input(None, str(store(Path("out"))))
    assert [each.name for each in sorted(folder.iterdir(), key=os.path.getmtime)] == names
    assert [each.parent.name for each in sorted(folder.glob("*/*"), key=os.path.getmtime)] == names


@pytest.mark.parametrize("start", [MAPPED, b"\0grampus pickle\nN."])
@pytest.mark.parametrize(
    "trailer",
    [
        encode_trailer(Description(needs=("a" * 64,))),
        encode_trailer(Description(references=(("a" * 64, 1),))),
        encode_trailer(Description(), b'[{"in":{"hash":"a","complete_size":1},"of":1}]'),
        encode_trailer(Description(), rb'{"of":1, "\u0069\u006E" : {}}'),
    ],
    ids=["needs", "references", "outline", "escaped"],
)
def test_a_trailer_cannot_name_other_blobs(start, trailer):
    with pytest.raises(MalformedOutput):
        read_output(io.BytesIO(start + trailer), shell=False)
    harmless = encode_trailer(Description(), rb'{"dict":[["in","{\"in\": 1}"]]}')
    assert read_output(io.BytesIO(start + harmless), shell=False).encoding == "pickle"


def test_other_encodings_cannot_name_other_blobs():
    for header in (b"json\n", b"notebook\n", b'failed\n{"error": ""}\n'):
        with pytest.raises(MalformedOutput):
            read_output(io.BytesIO(b"\0grampus " + header + REFERRING), shell=False)
    assert b'"in"' not in trailer_of_json(b'1,"in":{},"of":1').outline


@dataclass
class Vocabulary:
    words: object


@pytest.mark.parametrize("item", [str, lambda n: (str(n), n, None)])
@pytest.mark.parametrize("wrap", [set, lambda s: {"a": [frozenset(s)]}, Vocabulary])
def test_equal_sets_are_stored_as_equal_bytes(store, item, wrap):
    items = [item(n) for n in range(1000)]
    first, second = wrap(set(items)), wrap(set(reversed(items)))
    assert store(first).read_bytes() == store(second).read_bytes()
    assert load(store(first)) == first


def test_stored_sets_keep_their_identity(store):
    words, text = {"a", "b"}, "long" * 500_000
    value = [words, SimpleNamespace(words=words), frozenset(words), text, text]
    value.append(value)
    for copy in (load(store(value)), pickle.loads(store(value).read_bytes())):
        assert copy[:5] == value[:5]
        assert (copy[0] is copy[1].words, copy[5] is copy) == (True, True)
        assert type(copy[2]) is frozenset


def test_the_preview_says_where_an_outside_path_leads(store):
    Path("made").touch()
    with open(store([Path("/data/day=1/part"), Path("made").absolute()]), "rb") as file:
        text = read_trailer(file).description.preview.text
    assert text == "[<path /data/day=1/part>, <path made>]"


def test_a_temporary_folder_of_another_machine_is_refused(store, capsys):
    with tempfile.TemporaryDirectory() as folder:
        path = store({"parts": Path(folder), "planned": Path(folder, "later")})
        load(path)
        assert capsys.readouterr().err == ""
    with pytest.raises(TaskFailure, match=f"the path {folder}, which doesn't exist here"):
        load(path)


def test_a_relative_path_into_the_bundle_stays_a_plain_path(store):
    Path("shipped").write_text("x")
    os.utime("shipped", ns=(UNMODIFIED_MTIME_NS, UNMODIFIED_MTIME_NS))
    relative, absolute = load(store([Path("shipped"), Path("shipped").absolute()]))
    assert relative == Path("shipped")
    assert absolute.parts[-4:] == ("reader", "input.0", "own", "shipped")


def test_the_number_of_files_in_a_result_is_limited(store, monkeypatch):
    monkeypatch.setattr(carried_files, "MAX_KEPT_FILES", 2)
    Path("out").mkdir()
    Path("out/a").touch()
    Path("out/b").touch()
    store(Path("out"))
    Path("out/c").touch()
    with pytest.raises(TaskFailure, match="a result can have 2 files"):
        store(Path("out"))


@pytest.mark.parametrize("later", ["x", "xxx"])
def test_a_file_whose_size_changes_is_refused(tmp_path, later):
    (path := tmp_path / "log").write_text("xx")
    files = carried_files.CarriedFiles({str(tmp_path): carried_files.OWN}, bool)
    files.add(path)
    path.write_text(later)
    with pytest.raises(TaskFailure, match="still writing"):
        list(files.archive()[1])


def test_unpacking_a_folder_leaves_out_similar_names(tmp_path):
    files = carried_files.CarriedFiles({str(tmp_path): carried_files.OWN}, bool)
    for name in ("a", "a-1", "a0"):
        (tmp_path / name).mkdir()
        (tmp_path / name / "part").write_text(name)
        files.add(tmp_path / name)
    archive = carried_files.Archive(bytearray().join(files.archive()[1]))
    archive.unpack("own/a")
    assert [each.read_text() for each in archive.folder.rglob("part")] == ["a"]


@pytest.mark.parametrize(
    ("size", "is_attempt", "waits"), [(999, True, True), (1000, True, False), (999, False, False)]
)
def test_only_an_attempt_waits_for_room_and_not_forever(monkeypatch, size, is_attempt, waits):
    hours = []
    clock = SimpleNamespace(monotonic=lambda: 3600 * len(hours), sleep=hours.append)
    monkeypatch.setattr(room, "time", clock)
    monkeypatch.setattr(room, "has_room", lambda *_: len(hours) > 100)
    monkeypatch.setattr(room, "disk_bytes", lambda _: (1000, 0))
    monkeypatch.setattr(room, "os", SimpleNamespace(environ=["GRAMPUS_ATTEMPT"] * is_attempt))
    with pytest.raises(TaskFailure, match="no room for its input") as failure:
        room.wait_for_room("/", size, "its input")
    assert (len(hours), failure.value.names) == (24 * waits, (OUTPUT_NOT_KEPT,))


def test_a_preview_has_limits():
    assert len(preview_of(np.zeros((1, 51))).columns) == 50
    assert preview_of(np.array(["x" * 60, "x" * 61])).rows == (("x" * 60,), ("x" * 59 + "…",))
    assert len(preview_of(np.full((20, 50), "x" * 60)).rows) == 3
    assert preview_of([0] * 21).text == f"[{'0, ' * 20}…]"


ZONES = [None, "UTC", "Europe/Oslo", "+05:30"]


def times(draw, rows, kind="M8", units=("s", "ms", "us", "ns")):
    """Returns random times or durations, of which some are missing."""
    numbers = np.random.default_rng(draw.randrange(1000)).integers(0, 2**31, rows)
    values = numbers.view(f"{kind}[{draw.choice(units)}]")
    values[:: draw.randint(2, 99)] = "NaT"
    return values


def batches(draw, rows):
    """Returns a table whose columns have batches of different sizes, which are partly slices."""
    texts = pa.array([None if n % 7 == 0 else f"é{draw.random()}" for n in range(rows)])
    moments = pa.array(times(draw, rows))
    whole = pa.table(
        {
            "text": texts,
            "kind": texts.dictionary_encode(),
            "at": moments.cast(pa.timestamp(moments.type.unit, draw.choice(ZONES))),
            "took": times(draw, rows, "m8"),
            "list": pa.ListArray.from_arrays(np.arange(rows + 1), np.arange(rows)),
            "nothing": pa.nulls(rows),
        },
        metadata={"from": "test"},
    )
    return pa.Table.from_batches(whole.to_batches(draw.choice([100, 999, 5_000])), whole.schema)


def load_all_ways(path):
    """The second is what a client of any release does."""
    return load(path), pickle.loads(path.read_bytes())


@pytest.mark.parametrize("seed", range(12))
def test_generated_times_and_batches_arrive_unchanged(store, monkeypatch, seed):
    draw = random.Random(seed)
    rows = draw.choice([0, 10, 8_191, 8_192, 20_000])
    monkeypatch.setattr(pickler, "MAX_INSIDE_BYTES", draw.choice([0, 50_000]))
    monkeypatch.setattr(pickler, "MAX_BATCHES", draw.choice([20, 20_000]))
    frame = pd.DataFrame({"at": times(draw, rows), "took": times(draw, rows, "m8")})
    for zone in ZONES[1:]:
        frame[zone] = pd.DatetimeIndex(times(draw, rows), tz="UTC").tz_convert(zone)
    frame.index = pd.date_range("2026-03-01", periods=rows, freq="h", tz=draw.choice(ZONES))
    block = times(draw, 2 * rows, units=("Y", "D", "25s", "as")).reshape(2, rows)
    frozen = np.frombuffer(block.tobytes(), block.dtype)
    arrays = [block, block.T, block[:, ::2], frozen, np.ma.masked_array(block, np.isnat(block))]
    arrays.append(block.astype(block.dtype.newbyteorder()))
    table = batches(draw, min(rows, 6_000))
    for got in load_all_ways(store((frame, table, arrays, block))):
        pd.testing.assert_frame_equal(got[0], frame, check_exact=True)
        assert got[1].equals(table, check_metadata=True)
        assert [list(map(len, each.chunks)) for each in got[1]] == [
            list(map(len, each.chunks)) for each in table
        ]
        for array, sent in zip(got[2], arrays, strict=True):
            assert (type(array), array.dtype.str[1:]) == (type(sent), sent.dtype.str[1:])
            np.testing.assert_array_equal(np.asarray(array), np.asarray(sent))
        assert got[3] is got[2][0]
    for array in load(store(arrays)):
        array[...] = "NaT"


def from_csv(draw):
    text = io.BytesIO()
    numbers = np.random.default_rng(0).integers(0, 999, (20, 100_000))
    pyarrow.csv.write_csv(pa.table({f"c{n}": each for n, each in enumerate(numbers)}), text)
    options = pyarrow.csv.ReadOptions(block_size=1 << 18, use_threads=False)
    return pyarrow.csv.read_csv(io.BytesIO(text.getvalue()), options)


LARGE = {
    "times": lambda draw: pd.DataFrame({"at": times(draw, 2_000_000)}),
    "zone": lambda draw: pd.DataFrame({"at": pd.DatetimeIndex(times(draw, 2_000_000), tz="CET")}),
    "durations": lambda draw: pd.DataFrame({"took": times(draw, 2_000_000, "m8")}),
    "index": lambda draw: pd.DataFrame(index=pd.DatetimeIndex(times(draw, 2_000_000))),
    "batches": from_csv,
}


@pytest.mark.parametrize("name", LARGE)
def test_times_and_small_batches_are_stored_once(store, name):
    def columns_of(path):
        data = path.read_bytes()
        split = plan_split(io.BytesIO(data))
        return {data[each.start : each.end] for each in split.columns} if split else set()

    first = columns_of(path := store(LARGE[name](random.Random(0))))
    value = load(path)
    flags = np.zeros(len(value), "int8")
    value = value.append_column("flag", [flags]) if name == "batches" else value.assign(flag=flags)
    path.unlink()  # The value maps this file.
    assert sum(map(len, first & columns_of(store(value)))) > 12_000_000


def test_only_so_many_small_buffers_are_set_aside(store, monkeypatch):
    monkeypatch.setattr(pickler, "MAX_BATCHES", 5)
    path = store([np.zeros(size) for size in [1_000] * 200 + [2_000_000]])
    with open(path, "rb") as file:
        assert len(plan_split(file).buffers) == 5 + 1


def test_the_arguments_of_calls_keep_the_bytes_that_a_replay_compares():
    value = [np.zeros(10_000, "M8[s]"), *(np.zeros(1_000) for _ in range(200))]
    assert encode_arguments([value], {}, OwnFolders()).data == pickle.dumps([[value], {}], 5)
