"""What a task reports about paths in its result, and about files beside its inputs."""

import json
from dataclasses import dataclass
from pathlib import Path
from types import SimpleNamespace

import pytest

from grampus.tasks.failure import TaskFailure
from grampus.tasks.reports.run_warnings import warn_if_killed
from grampus.tasks.results import returned_paths
from grampus.tasks.tracebacks.missing_paths import explain_missing_path


@dataclass
class Report:
    path: str


@pytest.fixture
def top(tmp_path, monkeypatch):
    monkeypatch.setenv("GRAMPUS_METRICS", str(tmp_path / "stream"))
    monkeypatch.setattr(returned_paths, "UNPACKED", {})
    return tmp_path.resolve()


def write(top, *names):
    for name in names:
        (top / name).parent.mkdir(parents=True, exist_ok=True)
        (top / name).touch()
    return [str(top / name) for name in names]


def stream(top):
    return list(map(json.loads, (top / "stream").read_text().splitlines()))


def test_only_paths_that_exist_in_its_own_folder_are_recorded(top, monkeypatch):
    a, b, c, hidden, other = write(top, "7/a", "7/b", "7/c", "7/hidden", "77/a")
    (top / "7/link").symlink_to(other)
    result = [{"k": (a, Report(b))}, SimpleNamespace(path=hidden), other, f"{top}/7/link", f"{a}x"]
    result.append(result)
    monkeypatch.chdir(top / "7")
    returned_paths.record_returned_paths(result, [Path("c"), Path(other)], [f"{top}/7", None])
    assert stream(top) == [{"returned_paths": {a: a, b: b, "c": c}}]


def test_new_files_beside_an_input_move_to_the_tasks_folder_unless_they_travel(top):
    names = "given", "carried", "new", "__pycache__/x.pyc"
    given, carried, *_ = write(top / "s/input.0/own", *names)
    write(top, "s2/input.0/own/earlier")
    returned_paths.UNPACKED.update({f"{top}/s/input.0": {"own/given"}, f"{top}/s2/input.0": set()})
    spec = SimpleNamespace(scratch=f"{top}/s", result_is_read=False)
    returned_paths.check_input_folders([given], spec, {carried}, f"{top}/7")
    assert [each.name for each in (top / "7/beside-inputs").iterdir()] == ["new"]
    assert returned_paths.UNPACKED == {}


def test_another_task_gets_no_string_that_leads_to_an_input(top):
    result = [f"{top}/s/other", *write(top / "s/input.0/own", "given")]
    spec = SimpleNamespace(scratch=f"{top}/s", result_is_read=True)
    with pytest.raises(TaskFailure, match="the path of given as a string"):
        returned_paths.check_input_folders(result, spec, set(), "")


def test_the_worker_finds_what_a_shell_command_has_added_to_its_inputs(top):
    write(top, "input.0/own/a", "input.0/own/b", "input.1/own/c")
    returned_paths.UNPACKED[f"{top}/input.0"] = {"own/a", "own/b"}
    returned_paths.UNPACKED[f"{top}/input.1"] = {"own/c"}
    returned_paths.record_received_files()
    assert returned_paths.files_beside_inputs(str(top)) == {}
    new = write(top, "input.0/own/d", "input.1/own/d")
    names = "beside-inputs/d", "beside-inputs/1/d"
    assert returned_paths.files_beside_inputs(str(top)) == dict(zip(names, new, strict=True))


def test_a_warning_is_withdrawn_only_when_its_block_finishes(top):
    with warn_if_killed("done"):
        assert stream(top) == [{"warning": "done"}]
    with pytest.raises(SystemExit), warn_if_killed("cut"):
        raise SystemExit
    assert stream(top)[1:] == [{"withdrawn_warning": "done"}, {"warning": "cut"}]


@pytest.mark.parametrize(
    ("error", "expected"),
    [
        (FileNotFoundError(2, "", "model.pkl"), "return Path('model.pkl')"),
        (FileNotFoundError(2, "", Path("out/a.csv")), "os.makedirs('out',"),
        (OSError("Cannot save file into a non-existent directory: 'a/b'"), "os.makedirs('a/b',"),
        (FileNotFoundError(2, "", "/no/such/a.csv"), ""),
        (FileNotFoundError(2, "", "s3://bucket/a.csv"), ""),
        (FileNotFoundError(2, "", "dbt"), ""),
        (FileNotFoundError(), ""),
    ],
)
def test_a_missing_relative_path_is_explained(tmp_path, monkeypatch, error, expected):
    monkeypatch.chdir(tmp_path)
    text = explain_missing_path(error)
    assert expected in text
    assert bool(text) == bool(expected)
