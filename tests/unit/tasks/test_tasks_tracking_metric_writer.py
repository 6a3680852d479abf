"""`log_metric`: what it accepts, what it writes, and how it thins."""

import json
import math
from types import SimpleNamespace

import pytest

from grampus import log_metric, log_metrics
from grampus.domain.tracking.metric_lines import StreamReader, join_attempts
from grampus.domain.tracking.summary import join_summaries, summarize
from grampus.errors import UsageError
from grampus.tasks.tracking import metric_writer


@pytest.fixture
def file(tmp_path, monkeypatch):
    monkeypatch.setenv("GRAMPUS_METRICS", str(tmp_path / "metrics"))
    monkeypatch.delenv("RANK", raising=False)
    yield tmp_path / "metrics"
    metric_writer.flush()


@pytest.fixture
def clock(monkeypatch):
    clock = SimpleNamespace(now=1.0)
    fake = SimpleNamespace(monotonic=lambda: clock.now, time_ns=lambda: int(clock.now * 1e9))
    monkeypatch.setattr(metric_writer, "time", fake)
    return clock


def points(file):
    return [(n, p.step, p.value) for n, p in StreamReader().points(file.read_bytes().splitlines())]


def test_lines_are_strict_json_and_steps_count_by_name(file):
    numpy = pytest.importorskip("numpy")
    log_metrics({"a": numpy.float32(0.5), 'b "ü"': numpy.array([2])}, step=numpy.int64(7))
    log_metric("a", -math.inf)
    log_metric("c", True)
    assert points(file) == [("a", 7, 0.5), ('b "ü"', 7, 2), ("a", 8, -math.inf), ("c", 0, 1)]
    assert (
        len([json.loads(x, parse_constant=pytest.fail) for x in file.read_text().splitlines()]) == 3
    )


@pytest.mark.parametrize(
    ("name", "value", "step"),
    [("a", "0.3", 0), ("a", None, 0), ("a", [1], 0), ("a", 1, 0.5), ("step", 1, 0), ("", 1, 0)],
)
def test_mistakes_are_refused_also_outside_of_a_task(monkeypatch, name, value, step):
    monkeypatch.delenv("GRAMPUS_METRICS", raising=False)
    log_metric("a", 1)
    with pytest.raises(UsageError):
        log_metric(name, value, step)


@pytest.mark.parametrize("variable", ["RANK", "LOCAL_RANK"])
def test_other_ranks_write_nothing(file, monkeypatch, variable):
    monkeypatch.setenv(variable, "1")
    log_metric("a", 1)
    assert not file.exists()


def test_a_file_that_cannot_be_written_is_mentioned_once(file, capsys):
    file.mkdir()
    log_metric("a", 1)
    log_metric("a", 2)
    assert capsys.readouterr().err.count("can't be written") == 1


def test_thinning_keeps_the_first_nan_the_extremes_and_the_last_value(file, clock):
    file.write_bytes(b" " * metric_writer.THIN_BYTES + b"\n")
    for value in (5, 4, 1, 9, math.nan, math.nan, 3, 2):
        log_metric("a", value)
    assert [step for _, step, _ in points(file)] == [0, 4]
    metric_writer.flush()
    found = summarize(file.read_bytes().split()).metrics["a"]
    assert (found.last, found.least, found.greatest, found.step) == (2, 1, 9, 7)


def test_a_held_value_appears_when_only_other_names_go_on(file, clock):
    file.write_bytes(b" " * metric_writer.THIN_BYTES + b"\n")
    log_metric("rare", 1)
    log_metric("rare", 2)
    clock.now += 2
    log_metric("often", 0)
    assert ("rare", 1, 2) in points(file)


def test_the_file_grows_with_the_logarithm_of_the_time(file, clock, monkeypatch):
    monkeypatch.setattr(metric_writer, "THIN_BYTES", 1024)
    for step in range(20_000):
        clock.now += 0.5
        log_metric("loss", 1 / (step + 1), step)
    assert file.stat().st_size < 12 * 1024
    assert sum(step > 10_000 for _, step, _ in points(file)) > 5


@pytest.mark.parametrize(
    ("has_checkpoint", "step", "expected"),
    [(True, None, [1, 2, 3, 4]), (False, None, [3, 4]), (True, 1, [1, 3, 4])],
)
def test_a_resumed_attempt_continues_its_count(file, monkeypatch, has_checkpoint, step, expected):
    (checkpoints := file.parent / "checkpoints").mkdir()
    if has_checkpoint:
        (checkpoints / "last.pt").touch()
    monkeypatch.setenv("GRAMPUS_CHECKPOINTS", str(checkpoints))
    monkeypatch.setenv("GRAMPUS_ATTEMPT", "2")
    log_metric("loss", 3, step)
    log_metric("loss", 4)
    streams = {1: ['{"loss": 1}', '{"loss": 2}'], 2: file.read_text().splitlines()}
    curve = join_attempts(streams)["loss"]
    assert [(each.step, each.value) for each in curve] == list(enumerate(expected))
    assert join_summaries(map(summarize, streams.values())).metrics["loss"].least == expected[0]
    assert "warning" not in file.read_text()


def test_thinning_and_too_many_names_warn_on_the_run(file, clock, monkeypatch):
    monkeypatch.setattr(metric_writer, "MAX_NAMES", 200)
    for step in range(500):
        metric_writer.log_metrics({f"m{number}": step for number in range(201)})
    warnings = [line for line in file.read_text().splitlines() if '"warning"' in line]
    assert len(warnings) == 2
    assert "first 200 names" in warnings[0]
    assert "thinned" in warnings[1]
