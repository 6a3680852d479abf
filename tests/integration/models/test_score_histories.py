"""Whatever was scored into a folder before, it matches the input afterward, or the run refuses."""

from __future__ import annotations

import gzip
import itertools
import os
import shutil
import tempfile
from contextlib import nullcontext
from pathlib import Path

import pytest
from hypothesis import HealthCheck, example, given, settings
from hypothesis import strategies as st

from grampus.domain.workflow import Score
from grampus.tasks.failure import TaskFailure
from tests.support.examples import examples

pytestmark = pytest.mark.serving

FOLDERS, NAMES = ("jan", "feb"), ("a.csv", "b.csv")
_runs = itertools.count()
_files = st.tuples(st.sampled_from(FOLDERS), st.sampled_from(NAMES)).map("/".join)
_steps = st.one_of(
    st.tuples(st.sampled_from(["write", "remove"]), _files),
    st.tuples(st.just("score"), st.sampled_from([".", "jan", "feb", "jan/*.csv", "*/a.csv"])),
    st.tuples(st.just("score"), _files),
    st.tuples(st.just("tidy"), st.sampled_from([*NAMES, "jan/a.csv"])),
)


@pytest.fixture(autouse=True)
def model(tmp_path, monkeypatch):
    from grampus.tasks.models.model import Model
    from grampus.tasks.scoring import table_scoring

    class Twice(Model):
        signature = None

        def predict(self, inputs):
            return {"y": inputs["x"] * 2}

    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(table_scoring, "open_model", lambda _: Twice())
    Path("manifest.json").write_text("{}")


def score(pattern, out="out", **options):
    from grampus.tasks.scoring.table_scoring import score_tables

    action, run = Score("m", (), ""), f"run{next(_runs)}"
    return score_tables(action, ".", [str(pattern)], str(out), run, "part", **options)


def write(path, number):
    """All files have the same size and time."""
    Path(path).parent.mkdir(parents=True, exist_ok=True)
    Path(f"{path}.new").write_text(f"x\n{number}\n")
    os.utime(f"{path}.new", (1, 1))
    os.replace(f"{path}.new", path)


def results(out="out"):
    files = sorted(Path(out).rglob("*.csv"))
    return {str(each.relative_to(out)): int(each.read_text().split(",")[-1]) for each in files}


def expect(inputs, done, pattern):
    """Returns the source and the value of each result after a run, or None if it must refuse."""
    root = "" if pattern.startswith((".", "*")) else f"{pattern[:3]}/"

    def is_named(file):
        return pattern in (".", file[:3]) or Path(file).match(pattern)

    new = {file.removeprefix(root): (file, 2 * inputs[file]) for file in inputs if is_named(file)}
    others = {name: each for name, each in done.items() if not is_named(each[0])}
    is_stale = any(is_named(file) and file not in inputs for file, _ in done.values())
    return None if not new or is_stale or others.keys() & new.keys() else others | new


@settings(max_examples=examples(60), deadline=None, suppress_health_check=list(HealthCheck))
@given(st.lists(_steps, min_size=4, max_size=14), st.booleans())
@example([("score", "jan"), ("score", "feb")], False)
@example([("score", "jan"), ("write", "jan/a.csv"), ("score", "jan"), ("score", ".")], False)
@example([("score", "jan"), ("score", "jan"), ("write", "jan/a.csv"), ("score", "jan")], True)
@example([("score", "jan"), ("remove", "jan/a.csv"), ("score", ".")], True)
def test_any_history_leaves_each_row_once(steps, is_dataset):
    base = Path(tempfile.mkdtemp(dir=".")).absolute()
    numbers, done, data, out = itertools.count(100), {}, base / "in", base / "out"
    inputs = {f"{folder}/a.csv": next(numbers) for folder in FOLDERS}
    for file, number in inputs.items():
        write(data / file, number)
    for at, (verb, name) in enumerate(steps):
        if verb == "write":
            inputs[name] = next(numbers)
            write(data / name, inputs[name])
        elif verb == "remove" and inputs.pop(name, None):
            (data / name).unlink()
        elif verb == "tidy" and done.pop(name, None):
            (out / name).unlink()
        elif verb == "score":
            copy = shutil.copytree(data, base / f"copy{at}") if is_dataset else data
            copies = {str(copy): "flights"} if is_dataset else {}
            if (expected := expect(inputs, done, name)) is None:
                with pytest.raises(TaskFailure):
                    score(copy / name, out, copies=copies)
            else:
                unchanged = [each for each in expected.items() if each in done.items()]
                scored = score(copy / name, out, copies=copies)["files"]
                assert scored == len(expected) - len(unchanged)
                done = expected
        assert results(out) == {name: value for name, (_, value) in done.items()}


def test_a_file_that_scoring_has_not_written_is_never_replaced():
    write("in/f.csv", 1)
    write("in/g.csv", 2)
    os.mkdir("out")
    Path("out/g.csv").write_text("mine,7")
    Path("out/other.csv").write_text("mine,8")
    with pytest.raises(TaskFailure, match=r"out/g.csv isn't a result"):
        score("in")
    assert results() == {"g.csv": 7, "other.csv": 8}
    os.remove("out/g.csv")
    score("in")
    assert results() == {"f.csv": 2, "g.csv": 4, "other.csv": 8}


def test_a_refusal_names_the_results():
    write("monday/f.csv", 1)
    write("tuesday/f.csv", 2)
    score("monday")
    with pytest.raises(TaskFailure, match=r"out/f.csv has the results of \S+/monday/f.csv"):
        score("tuesday")
    os.rename("monday/f.csv", "monday/g.csv")
    with pytest.raises(TaskFailure, match=r"monday/f.csv, which is gone"):
        score("monday")


@pytest.mark.parametrize("old", ["part-00000-3f2a-c000.csv", "part.1.csv"])
def test_a_pattern_that_the_shell_has_expanded_notices_a_new_export(old):
    write(f"export/{old}", 1)
    score(f"export/{old}")
    os.rename(f"export/{old}", "export/part-00000-9b7c-c000.csv")
    with pytest.raises(TaskFailure, match=f"export/{old}, which is gone"):
        score("export/part-00000-9b7c-c000.csv")
    assert results() == {old: 2}


def test_files_that_are_scored_by_name_may_be_archived():
    for day in (1, 2):
        write(f"inbox/partners-{day}.csv", day)
        score(f"inbox/partners-{day}.csv")
        os.unlink(f"inbox/partners-{day}.csv")
    assert results() == {"partners-1.csv": 2, "partners-2.csv": 4}


def test_a_file_that_was_compressed_is_not_scored_twice():
    write("in/a.csv", 1)
    score("in/a.csv")
    Path("in/a.csv.gz").write_bytes(gzip.compress(Path("in/a.csv").read_bytes()))
    os.unlink("in/a.csv")
    with pytest.raises(TaskFailure, match=r"in/a.csv, which is gone"):
        score("in/a.csv.gz")


@pytest.mark.parametrize(
    ("old", "new", "is_expired"),
    [
        ("dt=2026-01-01/eu", "dt=2026-01-02/eu", True),
        ("year=2026/month=1", "year=2026/month=2", True),
        ("dt=2026-01-01/eu", "dt=2026-01-01/us", False),
        ("dt=2026-01-01", "month=2026-01", False),
        ("bucket=3", "bucket=1", False),
    ],
)
def test_the_results_of_an_expired_day_stay(old, new, is_expired):
    write(f"in/{old}/a.csv", 1)
    score("in")
    shutil.rmtree("in")
    write(f"in/{new}/a.csv", 2)
    with nullcontext() if is_expired else pytest.raises(TaskFailure, match="which is gone"):
        score("in")
    assert len(results()) == 1 + is_expired


def test_of_two_runs_at_once_the_second_does_not_replace_the_first(monkeypatch):
    from grampus.tasks.scoring import scorer

    write("monday/f.csv", 1)
    write("tuesday/f.csv", 2)

    def meanwhile(file):
        monkeypatch.setattr(scorer, "check_unchanged", lambda file: None)
        score("monday")

    monkeypatch.setattr(scorer, "check_unchanged", meanwhile)
    with pytest.raises(TaskFailure, match="has the results of"):
        score("tuesday")
    assert results() == {"f.csv": 2}


@pytest.mark.parametrize("is_written", [False, True])
def test_a_copy_of_one_partition_says_nothing_about_the_others(tmp_path, is_written):
    def score_copy(file, number):
        write(tmp_path / f"copy{number}" / file, number)
        copies = {str(tmp_path / f"copy{number}"): "flights"}
        if is_written:  # A dataset with partitions doesn't store the records.
            copies[str(tmp_path / "out")] = "delays"
            shutil.rmtree("out/.grampus", ignore_errors=True)
        score(f"copy{number}", copies=copies)

    score_copy("day=1/a.csv", 1)
    score_copy("day=2/a.csv", 2)
    score_copy("day=2/a.csv", 3)
    with pytest.raises(TaskFailure, match=r"flights:day=2/a.csv, which is gone"):
        score_copy("day=2/b.csv", 4)
    assert results() == {"day=1/a.csv": 2, "day=2/a.csv": 6}


def test_a_record_of_the_previous_release_names_a_copy_by_its_path(tmp_path):
    write("copy/f.csv", 1)
    write("out/f.csv", 0)
    Path("out/.grampus/done").mkdir(parents=True)
    record = '{"key":"k","source":"/old/copy/f.csv","rows":1,"size":4,"run":"r"}'
    Path("out/.grampus/done/f.csv.json").write_text(record)
    score("copy", copies={str(tmp_path / "copy"): "flights"})
    assert results() == {"f.csv": 2}


def test_rows_in_another_format_are_not_left_out():
    for name in ("in/a.csv", "in/a.csv.zip", "in/README.md"):
        write(name, 1)
    score("in")
    write("in/b.csv.zst", 2)
    with pytest.raises(TaskFailure, match="has rows in a format that can't be scored"):
        score("in")
    assert score("in/*.csv")["before"] == 1
