"""Lines of metrics, the curves that they make, and their summaries."""

import json
import math

import msgspec

from grampus.domain.tracking.metric_lines import MAX_NAMES, StreamReader, join_attempts
from grampus.domain.tracking.summary import find_omissions, join_summaries, summarize
from grampus.domain.training.outcome import MAX_SUMMARY_NAME, MAX_SUMMARY_NAMES, Summary


def lines(*points):
    return [json.dumps({"step": step, "loss": value}) for step, value in points]


def test_bad_lines_are_skipped_and_missing_steps_are_counted():
    written = [
        b'{"step": 4, "at": 9, "loss": 1}\r\n', b"noise", b"[1]", b"\xff", b'{"loss": 2',
        b"[" * 9999 + b"}",
        b'{"loss": "high", "flag": true, "": 1}', b'{"loss": 1' + b"0" * 400 + b"}",
        b'{"\\ud800": NaN}', b'{"step": "x", "at": 1e300, "loss": "-Infinity"}',
        b'{"loss": Infinity}',
    ]  # fmt: skip
    assert list(StreamReader(2).points(written)) == [
        ("loss", (4, 1.0, 9, 2)),
        ("loss", (5, -math.inf, None, 2)),
        ("loss", (6, math.inf, None, 2)),
    ]


def test_a_later_attempt_replaces_the_steps_that_it_repeats_but_no_samples():
    sample = '{"system/cpu": 1}'
    first = [*lines((0, 9), (1, 8), (2, 7), (3, 6)), sample]
    curves = join_attempts({1: first, 2: [*lines((2, 5)), sample]})
    assert [(each.step, each.value) for each in curves["loss"]] == [(0, 9), (1, 8), (2, 5)]
    assert [each.attempt for each in curves["system/cpu"]] == [1, 2]


def test_lines_without_steps_follow_those_of_the_attempt_that_they_resume():
    resumed = ['{"resumed_metrics": true}', '{"a": 2, "new": 2}', '{"step": 0, "b": 2}']
    curves = join_attempts({1: ['{"a": 1, "b": 1}'], 2: resumed, 3: resumed})
    found = {name: [(x.step, x.attempt) for x in curve] for name, curve in curves.items()}
    assert found == {"a": [(0, 1), (1, 2), (2, 3)], "b": [(0, 3)], "new": [(0, 2), (1, 3)]}


def test_nan_can_be_the_last_value_but_hides_no_extreme():
    loss = summarize(lines((0, math.nan), (1, 3), (2, 1), (3, math.nan))).metrics["loss"]
    assert (math.isnan(loss.last), loss.least, loss.greatest, loss.step) == (True, 1, 3, 3)


def test_a_summary_always_fits_into_a_report():
    names = ["system/cpu", "x" * 200, *(f"m{number}" for number in range(300))]
    written = [json.dumps(dict.fromkeys(names, 1) | {"params": dict.fromkeys(names, ["y"] * 99)})]
    assert len(list(StreamReader().points(written))) == len(names)
    crowded = json.dumps(dict.fromkeys(map(str, range(MAX_NAMES + 1)), 1))
    assert len(list(StreamReader().points([crowded]))) == MAX_NAMES
    summary = msgspec.msgpack.decode(msgspec.msgpack.encode(summarize(written)), type=Summary)
    assert list(summary.metrics) == names[2:52]


def test_extremes_carry_over_only_to_an_attempt_that_resumes():
    first = summarize(lines((0, 9), (1, 1)))
    resumed = join_summaries([first, summarize(lines((1, 4), (2, 3)))]).metrics["loss"]
    again = join_summaries([first, summarize(lines((0, 4), (1, 3)))]).metrics["loss"]
    assert (resumed.last, resumed.least, resumed.greatest) == (3, 1, 9)
    assert (again.last, again.least, again.greatest) == (3, 3, 4)


def read(*objects):
    reader = StreamReader()
    summary = summarize([x if isinstance(x, str) else json.dumps(x) for x in objects], reader)
    return reader, summary


def test_a_warning_lasts_until_the_same_text_is_withdrawn():
    reader, summary = read(*({"warning": text} for text in "abca"), {"withdrawn_warning": "b"})
    assert (list(reader.warnings), list(find_omissions(reader, summary))) == (["a", "c"], [])


def test_only_real_losses_are_reported():
    harmless = "", "{}", {"loss": None, "system/cpu": 1, "x" * MAX_SUMMARY_NAME: 1}
    assert list(find_omissions(*read(*harmless))) == []
    long = "x" * (MAX_SUMMARY_NAME + 1)
    lost = "noise", "[1]", dict.fromkeys("abcde", "high"), {"params": {long: 1}}
    skipped, no_curve, no_column = find_omissions(*read(*harmless, *lost))
    assert skipped.startswith("skipped 2 of the lines")
    assert no_curve.startswith("has no curve for a, b, c and 2 more:")
    assert no_column.startswith(f"the comparison table lacks {long[:-1]}:")


def test_the_metrics_of_parts_do_not_crowd_out_the_result():
    parts = [f"trial-{n}/loss" for n in range(MAX_SUMMARY_NAMES)]
    reader, summary = read(dict.fromkeys(parts, 1), {"best": 1})
    assert list(summary.metrics) == [*parts[:-1], "best"]
    assert f"lacks {parts[-1]}:" in next(find_omissions(reader, summary))


def test_the_summary_of_a_job_is_limited_by_its_size_too():
    names = [f"{number:🐳>{MAX_SUMMARY_NAME}}" for number in range(600)]
    written = [json.dumps(dict.fromkeys(names, 1) | {"params": dict.fromkeys(names, "🐳" * 300)})]
    data = msgspec.msgpack.encode(summarize(written, is_job=True))
    summary = msgspec.msgpack.decode(data, type=Summary)
    assert len(data) < 128 * 1024
    assert min(len(summary.metrics), len(summary.params)) >= MAX_SUMMARY_NAMES


def test_long_params_that_differ_only_at_their_end_still_differ():
    first, second = (read({"params": {"p": "x" * 300 + end}})[1].params["p"] for end in "ab")
    assert first != second
