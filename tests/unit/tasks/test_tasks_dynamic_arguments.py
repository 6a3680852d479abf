"""The arguments of a dynamic call arrive with their futures and files, and models are built."""

import pickle
import shutil
from dataclasses import dataclass, field
from datetime import date, timedelta
from pathlib import Path

import pytest

from grampus.tasks.dynamic.arguments import (
    OwnFolders,
    decode_arguments,
    encode_arguments,
    reduce_future,
)
from grampus.tasks.signatures.arguments import InvalidModelError, converter
from grampus.tasks.signatures.model_classes import fields_of
from grampus.tasks.values.reading import ResultReader
from grampus.worker.process.file_tree import mark_unmodified


class Future:
    def __reduce__(self):
        return reduce_future(self)


@pytest.fixture
def folders(tmp_path, monkeypatch):
    monkeypatch.setattr("grampus.tasks.values.carried_files.UNPACKED", {})
    for name in ("work/code/flow.py", "received/input"):
        (tmp_path / name).parent.mkdir(parents=True)
        (tmp_path / name).write_text(name)
    mark_unmodified(str(tmp_path))
    shutil.copytree(tmp_path / "work", tmp_path / "source")
    return OwnFolders(*(str(tmp_path / name) for name in OwnFolders._fields))


def test_each_future_becomes_one_input_in_order(folders):
    a, b = Future(), Future()
    encoded = encode_arguments([b, [a]], {"again": b}, folders)
    assert encoded.futures == (b, a)
    decoded = decode_arguments(lambda: pickle.loads(encoded.data), ["B", "A"])
    assert decoded == (["B", ["A"]], {"again": "B"})
    with pytest.raises(TypeError, match="only be passed to a task"):
        pickle.dumps(a)


def test_only_files_that_the_task_lacks_travel(folders, tmp_path):
    (tmp_path / "work/made").write_text("new")
    (tmp_path / "work/code/__pycache__/flow.pyc").touch()
    names = "work/code", "work/made", "received/input"
    encoded = encode_arguments([*map(tmp_path.joinpath, names), Path("/usr")], {}, folders)
    reader = ResultReader(str(tmp_path / "task"))
    (code, made, received, outside), _ = decode_arguments(
        lambda: reader.read(memoryview(encoded.data)), [], "/bundle"
    )
    assert (code, outside) == (Path("/bundle/code"), Path("/usr"))
    assert (made.read_text(), received.read_text()) == ("new", "received/input")


def test_a_file_that_was_replaced_with_its_time_travels(folders, tmp_path):
    (file := tmp_path / "work/code/flow.py").write_text("WORK/CODE/FLOW.PY")
    mark_unmodified(folders.work)
    assert b"WORK/CODE/FLOW.PY" in encode_arguments([file], {}, folders).data


def test_an_argument_may_name_the_bundle_as_the_traceback_of_a_warm_task_does(folders):
    assert encode_arguments([f"{folders.source}/flow.py"], {}, folders).encoding == "json"


@pytest.mark.parametrize("name", ["work", "received"])
def test_a_string_cannot_name_a_folder_of_the_driver(folders, name):
    with pytest.raises(ValueError, match="Pass a Path, not a str"):
        encode_arguments([], {"at": [f"{getattr(folders, name)}/x"]}, folders)
    assert encode_arguments(["/x"], {}, OwnFolders()).encoding == "json"


@dataclass
class Window:
    start: date
    length: timedelta = timedelta(0)
    tags: list = field(default_factory=list)
    end: date = field(init=False)

    def __post_init__(self):
        self.end = self.start + self.length


@dataclass
class Named:
    name: str


def test_only_fields_of_the_constructor_without_any_default_are_required():
    found = [(each.key, each.required) for each in fields_of(Window)]
    assert found == [("start", True), ("length", False), ("tags", False)]


def test_a_union_takes_the_first_model_that_fits_and_reports_a_refusal():
    convert, given = converter(list[Window | Named]), {"start": "2026-05-04", "length": "48h"}
    window, named = convert([given, {"name": "a"}])
    assert (window.end, named, given["length"]) == (date(2026, 5, 6), Named("a"), "48h")
    with pytest.raises(InvalidModelError, match="other"):
        convert([{"other": 1}])


def test_another_folder_may_begin_with_the_number_of_the_own_one():
    folders = OwnFolders("/copies/1")
    others = ['File "/copies/19/flow.py"', 'File "/copies/1.kept/flow.py"']
    assert encode_arguments(others, {}, folders).encoding == "json"
    for own in ("/copies/1", "/copies/19 /copies/1/a"):
        with pytest.raises(ValueError, match="names a folder"):
            encode_arguments([own], {}, folders)
