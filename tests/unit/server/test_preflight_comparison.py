"""A preflight holds back a version whose answers break with the live one's, and no honest one."""

import json
from itertools import count

import pytest

np = pytest.importorskip("numpy")

from grampus.server.preflight import replay  # noqa: E402
from grampus.server.preflight.comparison.outputs import Pair, read_answer  # noqa: E402
from grampus.server.preflight.comparison.summary import compare  # noqa: E402
from grampus.server.preflight.recorded import choose_recent  # noqa: E402
from tests.support.worlds.preflight_bench import Version, run_preflight  # noqa: E402

pytestmark = pytest.mark.serving

ROWS = np.random.default_rng(0).normal(size=(600, 4))
FEW = ROWS[:60]
TICKS = count()


@pytest.fixture(autouse=True)
def _same_noise(monkeypatch):
    monkeypatch.setitem(globals(), "TICKS", count())


def noise(x):
    return np.random.default_rng(next(TICKS)).normal(size=len(x))


def price(x):
    return 200 + 50 * x[:, 0]


def label(x, names=("stays", "leaves"), cuts=(0,), tilt=0.0):
    return np.array(names)[np.digitize(x[:, 0] + tilt * x[:, 1], cuts)]


def churn(x, sharpness=2.0, tilt=0.0, **how):
    p = 1 / (1 + np.exp(-sharpness * (x[:, 0] + tilt * x[:, 1])))
    return {"predict": label(x, tilt=tilt, **how), "predict_proba": np.stack([1 - p, p], axis=1)}


def three(x, names="abc"):
    return label(x, list(names), (0.2, 0.8))


def essay(x, start="The answer to your question is"):
    return [f"{start} {each:.4f}" for each in x[:, 0]]


def tags(x, more=0):
    return [{"tags": ["a", "b", "c", "d"][: 1 + int(abs(each)) + more]} for each in x[:, 0]]


def ranking(x, first=0, step=1):
    return (x[:, :1] * 100).astype(int) + np.arange(first, first + 4)[::step]


def stamped(x, version="v1"):
    ids = [f"id-{next(TICKS)}" for _ in x]
    return churn(x) | {"model": [version] * len(x), "id": ids, "ms": 5 + noise(x)}


def beside(model, text):
    return lambda x: model(x) | {"about": [text] * len(x)}


def priced(x):
    return {"price": price(x)}


BROKEN = {
    "no probabilities": (churn, label, "`predictions` is text instead of an object"),
    "dropped": (stamped, churn, "it no longer returns `id`"),
    "dropped at times": (
        lambda x: [{"a": 1.5, "b": 2.5}] * len(x),
        lambda x: [{"a": 1.5} if x[0, 0] > 1 else {"a": 1.5, "b": 2.5}],
        "`b` is missing in",
    ),
    "codes": (churn, lambda x: churn(x, names=(0, 1)), "`predict` is an integer instead of text"),
    "rounded": (price, lambda x: price(x).astype(int), "an integer instead of a float"),
    "column": (price, lambda x: price(x)[:, None], "a list instead of a float"),
    "narrower": (lambda x: x, lambda x: x[:, :3], "has a length of 3 instead of 4"),
    "more rows": (price, lambda x: np.tile(price(x), 2), "a different number of rows"),
    "respelled": (three, lambda x: three(x, "abC"), "has different labels"),
    "renamed": (three, lambda x: three(x, "abd"), "has different labels"),
    "merged": (three, lambda x: three(x, "aac"), "lacks a label"),
    "split": (lambda x: three(x, "aac"), three, "has a label that the live version didn't"),
    "swapped": (label, lambda x: label(-x, tilt=0.3), "changed places"),
    "two of three swapped": (three, lambda x: three(x, "acb"), "changed places"),
    "two of three codes swapped": (
        lambda x: three(x, (0, 1, 2)),
        lambda x: three(x, (0, 2, 1)),
        "changed places",
    ),
    "rotated": (three, lambda x: three(x, "bca"), "differs in 60 of 60 rows."),
    "unrelated labels": (three, lambda x: three(x[:, 1:]), "as by chance"),
    "probabilities swapped": (churn, lambda x: churn(x, -0.5), "`predict_proba` is high where"),
    "constant label": (label, lambda x: label(0 * x), "is constant"),
    "constant number": (price, lambda x: price(0 * x), "is constant"),
    "constant text": (lambda x: essay(noise(x)[:, None]), lambda x: essay(x - x), "is constant"),
    "almost constant": (price, lambda x: price(x / 20), "is almost constant"),
    "blanks": (essay, lambda x: np.where(x[:, 1] > 0, "", essay(x)), "is null or empty in"),
    "numbered from one": (lambda x: ranking(x)[:, 0], lambda x: ranking(x)[:, 1], "is off by"),
    "a small target": (lambda x: x[:, :2] * [999, 1], lambda x: x[:, :2] * [999, 0], "item 1 of"),
    "sentences swapped": (
        lambda x: label(x, ("No.", "Yes.")),
        lambda x: label(x, ("Yes.", "No.")),
        "changed places",
    ),
    "cents": (price, lambda x: 100 * price(x), "is far from"),
    "noisy cents": (lambda x: price(x) + noise(x), lambda x: 100 * price(x), "is far from"),
    "wrong column": (price, lambda x: price(x[:, 1:]), "is far from"),
    "other vectors": (lambda x: x, lambda x: x[:, ::-1], "is far from"),
    "other items": (ranking, lambda x: ranking(x, 9), "most items"),
    "the usual class": (
        lambda x: {"predict": ["ok"] * len(x), "price": price(x)},
        lambda x: {"predict": ["fraud"] * len(x), "price": price(x)},
        "`predict` has different labels",
    ),
    "a second output beside objects": (
        tags,
        lambda x: {"found": tags(x), "price": price(x)},
        "`tags` has moved into another object",
    ),
}
HONEST = {
    "retrained": (churn, lambda x: churn(x, tilt=0.3)),
    "recalibrated": (churn, lambda x: churn(x, 6)),
    "new outputs": (churn, stamped),
    "metadata": (stamped, lambda x: stamped(x, "v2")),
    "a name": (lambda x: stamped(x, "forest"), lambda x: stamped(x, "boosting")),
    "a version": (beside(priced, "latest"), beside(priced, "2027-01-01.rc1")),
    "a description": (beside(priced, "A forest."), beside(priced, "Boosted trees. " * 5)),
    "a model of rare events": tuple(beside(lambda x: churn(x, cuts=(9,)), x) for x in "ab"),
    "a dollar more": (lambda x: price(x).astype(int), lambda x: price(x).astype(int) + 1),
    "inflation": (price, lambda x: 1.05 * price(x)),
    "single precision": (lambda x: x, lambda x: x.astype("float32")),
    "greedy text": (essay, lambda x: essay(x, "I would say")),
    "sampled labels": (lambda x: three(0 * x + noise(x)[:, None]),) * 2,
    "sampled numbers": (noise, noise),
    "varying lengths": (tags, lambda x: tags(1.05 * x)),
    "always constant": (lambda x: price(0 * x),) * 2,
}


@pytest.mark.parametrize("case", BROKEN)
def test_a_broken_version_is_held_back(case):
    live, new, reason = BROKEN[case]
    report = run_preflight(Version(live), Version(new), FEW)
    assert not report.verdict.has_passed, report.findings
    assert reason in report.verdict.reason
    assert report.verdict.reason.endswith("run `grampus service rollout web finish`")
    assert report.examples
    assert "stays" not in report.verdict.reason + report.findings  # Viewers read these.


@pytest.mark.parametrize("records", [True, False])
@pytest.mark.parametrize("case", HONEST)
def test_an_honest_version_passes_without_a_warning(case, records):
    report = run_preflight(*map(Version, HONEST[case]), FEW, records=records)
    assert report.verdict.has_passed, report.verdict.reason
    # One example can't show that an output is random, or never changes.
    assert "warning" not in report.findings or (
        case.startswith(("sampled", "a name")) and not records
    )
    assert ("Grampus needs a holdout or" in report.findings) != records


@pytest.mark.parametrize(
    ("live", "new"),
    [
        (price, lambda x: price(x) + 32),
        (price, lambda x: np.minimum(price(x), 200)),
        (lambda x: x > 0, lambda x: x * [1, 1, 1, -1] > 0),
        (
            lambda x: (3 * x[:, 0]).astype(int),
            lambda x: (3 * x[:, 0]).astype(int) + np.sign(x[:, 1]).astype(int),
        ),
        (price, lambda x: price(x) * (x[:, 1] < 1.3)),
        (essay, lambda x: essay(x, "")),
        (label, lambda x: label(x, cuts=(0.8,))),
        (ranking, lambda x: ranking(x, step=-1)),
        (label, lambda x: label(x, ("stays", "leaves", "?"), (0, 1.7))),
    ],
)
def test_a_doubtful_version_passes_with_a_warning(live, new):
    report = run_preflight(Version(live), Version(new), FEW)
    assert report.verdict.has_passed, report.verdict.reason
    assert "warning" in report.findings


@pytest.mark.parametrize("batch", [1, 20])
def test_the_report_counts_and_shows_the_differences(batch):
    live, new, rows = Version(label), Version(lambda x: label(x, tilt=0.3)), ROWS[:100]
    (differing,) = np.nonzero(live.predict(rows) != new.predict(rows))
    share = len(differing) / 100
    report = run_preflight(live, new, rows, batch=batch, max_disagreement=share)
    assert report.verdict.has_passed
    assert f"on {len({*differing // batch})} of {100 // batch} recorded requests" in report.findings
    first = report.examples[0]
    assert json.loads(first.input) == pytest.approx(rows[differing[0]], abs=1e-3)
    assert json.loads(first.live_output) == label(rows)[differing[0]] != json.loads(first.output)
    report = run_preflight(live, new, rows, batch=batch, max_disagreement=share - 0.01)
    assert report.verdict.reason.startswith(f"{len(differing)} of 100 rows differ, more than")


def test_your_own_limit_replaces_the_default_but_not_the_contract():
    def passes(case, **settings):
        return run_preflight(*map(Version, BROKEN[case][:2]), FEW, **settings).verdict.has_passed

    assert passes("cents", max_disagreement=1)
    assert not passes("codes", max_disagreement=1)
    assert passes("codes", compares=False)
    for case in ("metadata", "greedy text", "sampled labels", "single precision"):
        report = run_preflight(*map(Version, HONEST[case]), FEW, max_disagreement=0)
        assert report.verdict.has_passed, case


def test_a_rare_label_is_found_among_the_other_records():
    live, rows = Version(lambda x: label(x, cuts=(2.2,))), ROWS[ROWS[:, 0].argsort()]
    report = run_preflight(live, Version(lambda x: label(x, cuts=(9,))), rows)
    assert "is constant" in report.verdict.reason
    assert "on 0 of 100 recorded requests" in report.findings


@pytest.mark.parametrize("case", ["no probabilities", "codes", "column", "narrower", "dropped"])
def test_the_contract_needs_no_records(case):
    report = run_preflight(*map(Version, BROKEN[case][:2]), FEW, records=False)
    assert not report.verdict.has_passed


def test_a_second_output_changes_what_invocations_returns():
    versions = Version(label), Version(churn)
    reason = "/invocations now returns an object for each row instead of a plain value"
    assert reason in run_preflight(*versions, FEW).verdict.reason
    invoked = Version(label, has_plain_callers=True)
    assert reason in run_preflight(invoked, versions[1], FEW, records=False).verdict.reason
    assert run_preflight(invoked, invoked, FEW, records=False).verdict.has_passed
    report = run_preflight(*versions, FEW, records=False)
    assert report.verdict.has_passed
    assert "warning: it has a second output" in report.findings


@pytest.mark.parametrize("records", [True, False])
def test_a_fixed_word_may_change_unless_it_is_a_label(records):
    live, new = beside(priced, "forest"), beside(priced, "boosting")
    report = run_preflight(Version(live), Version(new), FEW, records=records, max_disagreement=0)
    assert report.verdict.has_passed
    assert "on 0 of" in report.findings
    assert "warning: `about` has changed from one fixed word to another" in report.findings
    labeled = Version(live, labels=("forest", "boosting"))
    assert not run_preflight(labeled, Version(new), FEW).verdict.has_passed


def findings_of(live, new):
    answers = ([read_answer(json.dumps(each).encode()) for each in x] for x in (live, new))
    return [each.text for each in compare(list(map(Pair, *answers))).findings]


def test_a_changed_type_is_not_also_a_dropped_key():
    assert findings_of([{"a": 1}], [1]) == ["the response is an integer instead of an object"]


def test_a_key_that_may_come_from_one_request_is_not_quoted():
    assert findings_of([{"anna": 1}, {}], [{}, {}]) == ["it no longer returns an optional output"]


def test_lists_of_varying_length_are_not_compared_by_position():
    live, new = (
        [[999 * row[0], sign * row[1], 0.5][: 2 + at % 2] for at, row in enumerate(FEW)]
        for sign in (1, -1)
    )
    assert findings_of(live, new) == []


def test_declared_labels_need_no_sample():
    versions = Version(label, labels=("a", "b")), Version(label, labels=("a", "b", "c"))
    reason = run_preflight(*versions, FEW, records=False).verdict.reason
    assert reason.startswith("its labels are 'a', 'b', 'c' instead of 'a', 'b'.")


def test_records_stand_in_for_a_live_version_that_is_not_running():
    versions = [Version(each) for each in BROKEN["swapped"][:2]]
    assert not run_preflight(*versions, FEW, is_awake=False).verdict.has_passed
    report = run_preflight(*versions, FEW, is_awake=False, records=False)
    assert report.verdict.has_passed
    assert "m@1 isn't running" in report.findings


def test_a_slow_machine_still_replays_enough_requests(monkeypatch):
    monkeypatch.setattr(replay, "REPLAY_S", -1)
    half = Version(lambda x: price(x) if x[0, 0] > 0 else int("refused"))
    assert "of 30 recorded requests" in run_preflight(Version(price), half, FEW).verdict.reason


@pytest.mark.parametrize(
    "form",
    [
        '{"id": "c-#", "choices": [{"message": {"content": "#"}}], "usage": {"tokens": #}}',
        'data: {"choices": [{"delta": {"content": "#"}}]}\n\ndata: [DONE]\n',
        '{"choices": [{"text": "#"}], "created": #}',
        "<svg>#</svg>",
    ],
)
def test_chats_and_files_are_shown_but_do_not_count(form):
    answers = [read_answer(form.replace("#", str(n)).encode()) for n in range(40)]
    found = compare(list(map(Pair, answers[:20], answers[20:])))
    assert [each.weight for each in found.findings] == [0]
    assert (found.differing_requests, len(found.examples)) == (0, 20)


@pytest.mark.parametrize("rows", [1, 2, 3, 4, 8])
@pytest.mark.parametrize("factor", [60, 1 / 60, float("nan"), 1.01])
def test_a_few_recent_requests_show_a_version_that_is_very_far_off(rows, factor):
    versions = Version(price), Version(lambda x: price(x) * factor)
    verdict = run_preflight(*versions, FEW[:rows], choose=choose_recent).verdict
    assert verdict.has_passed == (factor == 1.01)
    assert verdict.has_passed or "rollout web finish" in verdict.reason


def test_three_rows_that_are_all_very_far_hold_a_version_back():
    versions = Version(price), Version(lambda x: price(x) * 5)
    assert "very far" in run_preflight(*versions, FEW[:3], choose=choose_recent).verdict.reason


def test_a_small_probability_may_change_its_scale():
    versions = (Version(lambda x, by=by: price(x) * by) for by in (1e-7, 1e-5))
    assert run_preflight(*versions, FEW[:2], choose=choose_recent).verdict.has_passed


def test_nothing_of_a_recent_request_is_shown():
    def by_customer(factor):
        return Version(lambda x: [{f"customer-{x[0, 0]}": factor * price(x)[0]}])

    report = run_preflight(by_customer(1), by_customer(60), FEW[:1], choose=choose_recent)
    assert "1 of 1 recent requests" in report.findings
    assert ("customer" in str(report), report.verdict.has_passed) == (False, False)
    assert report.examples == ()
