"""Lambdas and local classes reach another process, as the same bytes from any folder."""

import os
import pickle
import subprocess
import sys
import threading
from types import SimpleNamespace

import pytest

from grampus.tasks.dynamic.arguments import OwnFolders, encode_arguments
from grampus.tasks.failure import TaskFailure
from grampus.tasks.values.encoding import decode, encode

SOURCE = """
import abc, collections, dataclasses, enum, math, typing
Split = typing.NamedTuple("Data", [("rows", int)])

def make(factor=3):
    class Color(enum.Enum):
        RED = 1
    class Shape(abc.ABC):
        def area(self): return factor
    @dataclasses.dataclass(frozen=True)
    class Box(Shape):
        color: Color
        tags: list = dataclasses.field(default_factory=list)
        @property
        def twice(self): return 2 * super().area()
    def faculty(n): return n * faculty(n - 1) if n else 1
    return [
        Split(1), collections.defaultdict(lambda: 7), Box(Color.RED), faculty,
        lambda x: math.floor(x) * factor if x not in {"a", "b", "c"} else 0,
        collections.namedtuple("Pair", "a b")(1, 2), {"a": 1}.keys(),
    ]

def check(split, counts, box, faculty, scale, pair, keys):
    assert type(split) is Split
    assert (counts["a"], box.twice, faculty(4), scale(2.5), pair.b) == (7, 6, 24, 6, 2)
    assert dataclasses.asdict(box)["color"].name == "RED" and keys == {"a"}
"""
WRITE = "sys.stdout.buffer.write(encode(flow.make(), outlined=True)[1])"


def run(folder, code, source=SOURCE, data=b""):
    folder.mkdir()
    (folder / "flow.py").write_text(source)
    command = [
        sys.executable,
        "-Pc",
        f"import sys, flow; from grampus.tasks.values.encoding import *; {code}",
    ]
    env = {**os.environ, "PYTHONPATH": str(folder), "PYTHONHASHSEED": folder.name}
    return subprocess.check_output(command, env=env, input=data)


def test_code_arrives_and_only_an_edit_changes_its_bytes(tmp_path):
    data = run(tmp_path / "1", WRITE)
    assert run(tmp_path / "2", WRITE) == data
    assert run(tmp_path / "3", WRITE, SOURCE.replace("lambda: 7", "lambda: 8")) != data
    run(tmp_path / "4", "flow.check(*decode('pickle', sys.stdin.buffer.read()))", data=data)


def test_a_class_that_comes_back_is_the_same_and_its_siblings_stay_apart():
    def make(number):
        class Local:
            def get(self):
                return number

        return Local

    kinds = [make(1), make(2)]
    method = kinds[0].get
    assert decode(*encode(kinds)) == kinds
    assert kinds[0].get is method


def test_what_pickle_can_carry_keeps_its_bytes():
    value = (SimpleNamespace(a=run), type(None), len, OwnFolders())
    assert encode(value)[1] == pickle.dumps(value, protocol=5)


def test_a_captured_secret_stays_visible_to_the_search_for_secrets():
    token = "hunter2hunter2"
    assert token.encode() in encode(lambda: token)[1]


def test_another_python_refuses_the_bytecode(monkeypatch):
    encoded = encode(lambda: 1)
    monkeypatch.setattr("grampus.tasks.values.local_code._PYTHON", "4.0")
    with pytest.raises(TaskFailure, match="at the top level"):
        decode(*encoded)


def test_an_error_names_the_part_that_cannot_be_pickled():
    lock, value = threading.Lock(), {"rows": [1]}
    value["db"] = [0, SimpleNamespace(parent=value, guard=lock)]
    with pytest.raises(TaskFailure, match=r"result\['db'\]\[1\].guard is a lock"):
        encode(value)
    with pytest.raises(ValueError, match="key uses a variable, and lock is a lock"):
        encode_arguments([1], {"key": lambda: lock}, OwnFolders())
    with open(__file__) as file, pytest.raises(TaskFailure, match=r"\[1\] is a TextIOWrapper"):
        encode([lambda: 1, file])


@pytest.mark.serving
@pytest.mark.parametrize("rows", [0, 3, 30_000])
def test_read_only_arrays_arrive_writable(rows):
    import numpy

    table = numpy.arange(rows * 4).reshape(rows, 2, 2)
    table.flags.writeable = False
    for array in (table, table.T, table[::2], table.swapaxes(0, 1), table.view("M8[s]")):
        (as_argument,), _ = pickle.loads(encode_arguments([array], {}, OwnFolders()).data)
        for copy in (as_argument, decode(*encode(array))):
            copy += 1
            assert numpy.array_equal(copy, array + 1)


@pytest.mark.serving
def test_a_dataset_can_only_point_to_shared_files(tmp_path):
    import pyarrow.dataset

    pyarrow.dataset.write_dataset(pyarrow.table({"a": [1]}), tmp_path / "out", format="parquet")
    scan = pyarrow.dataset.dataset(tmp_path / "out")
    assert decode(*encode(scan)).count_rows() == 1
    with pytest.raises(ValueError, match="to_table"):
        encode_arguments([{"scan": scan}], {}, OwnFolders(str(tmp_path)))


def test_a_file_that_is_too_large_is_refused_without_reading_it(tmp_path, monkeypatch):
    monkeypatch.delattr("grampus.tasks.values.carried_files.CarriedFiles._content")
    (tmp_path / "sparse").touch()
    os.truncate(tmp_path / "sparse", 8 << 30)
    with pytest.raises(ValueError, match="larger than 1 GiB"):
        encode_arguments([tmp_path / "sparse"], {}, OwnFolders(str(tmp_path)))
