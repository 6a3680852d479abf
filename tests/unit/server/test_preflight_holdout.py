"""Two versions are scored on the same rows of a holdout."""

import io
import json

import pytest

np = pytest.importorskip("numpy")

from grampus.server.preflight.holdout.ranking import score_rankings  # noqa: E402
from grampus.server.preflight.holdout.scores import score  # noqa: E402
from grampus.tasks.models import holdout_rows as rows  # noqa: E402
from grampus.tasks.models.judging import score_answers  # noqa: E402
from tests.support.worlds.preflight_bench import Version, run_preflight  # noqa: E402
from tests.unit.server.test_preflight_comparison import ROWS, churn, label, price  # noqa: E402

pytestmark = pytest.mark.serving

X = ROWS[:200]
LABELED, PRICED = (X, label(X)), (X, price(X) + 10 * X[:, 3])


def read(x, y, save=np.savez):
    save(file := io.BytesIO(), x=x, y=y)
    return rows.read_holdout(file)


def report_on(live, new, holdout, live_holdout=None):
    return run_preflight(Version(live, live_holdout), Version(new, holdout), X, records=False)


@pytest.mark.parametrize("save", [np.savez, np.savez_compressed])
@pytest.mark.parametrize("order", "CF")
def test_a_sample_has_the_values_that_numpy_wrote(save, order, monkeypatch):
    monkeypatch.setattr(rows, "MAX_ROWS", 5)
    for dtype in ("?", "u1", ">i4", "f2", "f8", "U4", ">U3"):
        x = np.arange(120).reshape(20, 2, 3).astype(dtype, order=order)
        found = read(x, np.arange(20), save)
        assert (found.x, found.shape) == (x[found.y].reshape(5, 6).tolist(), (2, 3))


def test_a_sample_keeps_a_rare_class(monkeypatch):
    monkeypatch.setattr(rows, "MAX_ROWS", 100)
    assert sum(read(np.zeros(5_000), np.arange(5_000) < 5).y) == 5


def test_the_columns_of_a_table_get_their_types_back():
    inputs = [{"name": x, "datatype": x, "shape": [1]} for x in ("BYTES", "INT64", "FP32", "BOOL")]
    holdout = rows.Holdout([["7", "2.0", "0.5", "False"]], [1], (4,))
    body = json.loads(rows.write_request(holdout.x, holdout, inputs))
    assert str([each["data"] for each in body["inputs"]]) == "[['7'], [2], [0.5], [False]]"


@pytest.mark.parametrize(
    ("answers", "y"),
    [
        (label(X, tilt=1), label(X, cuts=(1,))),
        (price(X), PRICED[1]),
        (churn(X, tilt=1)["predict_proba"], label(X, (0, 1))),
        (churn(X, tilt=1)["predict_proba"][:, 1], label(X, (0, 1))),
        (label(X, (3, 7), tilt=1), label(X, (3, 7))),
    ],
)
def test_scores_equal_those_of_incremental_updates(answers, y):
    found = score([{"a": each} for each in answers.tolist()], "a", y.tolist())
    assert (found.metric, pytest.approx(found.value)) == score_answers(answers, y)


@pytest.mark.parametrize(
    ("live", "new", "holdout", "reason"),
    [
        (churn, lambda x: churn(x, tilt=0.5), LABELED, "clearly worse"),
        (churn, lambda x: churn(x, tilt=0.1), LABELED, ""),
        (price, lambda x: price(x) + 15, PRICED, "clearly worse"),
        (price, lambda x: price(x) + 5, PRICED, ""),
        (price, lambda x: price(x) + 1e4 * (x[:, 0] == X[9, 0]), PRICED, "clearly worse"),
        (price, lambda x: price(x) + 250 * (x[:, 0] == X[9, 0]), PRICED, ""),
        (
            lambda x: churn(x, cuts=(0.6,)),
            lambda x: churn(x, tilt=0.8) | {"predict": label(x)},
            LABELED,
            "",  # Better labels outweigh a worse ranking.
        ),
        (price, lambda x: np.where(x[:, 0] > 1, np.nan, price(x)), PRICED, "it fails on"),
        (price, lambda x: price(x.reshape(1, 4)), PRICED, ""),
        (lambda x: price(x / 5), price, PRICED, ""),  # It differs because it is much better.
        (price, lambda x: 100 * price(x), (X, 100 * price(X)), "is far from"),
        (label, lambda x: label(-x), (X, label(-X)), "changed places"),
    ],
)
def test_verdicts(live, new, holdout, reason):
    verdict = report_on(live, new, holdout).verdict
    assert verdict.has_passed == (not reason), verdict.reason
    assert reason in verdict.reason


def test_only_the_score_on_its_own_holdout_becomes_a_metric():
    own = report_on(label, label, LABELED)
    assert own.metrics == (("holdout_balanced_accuracy", 1),)
    assert "200 rows of its holdout, it has balanced_accuracy 1.000, and m@1 has" in own.findings
    borrowed = report_on(label, lambda x: label(x, tilt=0.5), None, LABELED)
    assert "clearly worse" in borrowed.verdict.reason
    assert "the holdout of m@1" in borrowed.findings
    assert not borrowed.metrics


def rare(x, cut=1.7):
    return label(x, cuts=(cut,))


def clicks(x, tilt=0.0):
    p = 0.2 / (1 + np.exp(-x[:, 0] - tilt * x[:, 1]))
    return {"predict": rare(0 * x), "predict_proba": np.stack([1 - p, p], axis=1)}


@pytest.mark.parametrize(
    ("live", "new", "truth", "warning"),
    [
        (lambda x: rare(x, 2), lambda x: rare(x, 1), rare, "more rows of the holdout wrong"),
        (lambda x: rare(x, 2), rare, rare, ""),
        (label, lambda x: label(x, tilt=0.1), label, "it is worse on the holdout"),
        (label, lambda x: label(x, tilt=0.02), label, ""),
        (lambda x: price(x / 2), price, price, ""),
        (clicks, lambda x: clicks(x, 0.1), rare, ""),
    ],
)
def test_more_mistakes_get_a_warning_and_fewer_do_not(live, new, truth, warning):
    report = report_on(live, new, (ROWS, truth(ROWS)))
    assert report.verdict.has_passed, report.verdict.reason
    assert warning in report.findings
    assert report.findings.count("warning") == bool(warning), report.findings


def test_probabilities_count_even_if_they_never_change_the_label():
    report = report_on(clicks, lambda x: clicks(x, 3), (ROWS, rare(ROWS)))
    assert "clearly worse on the holdout, where its roc_auc is" in report.verdict.reason


def test_roc_auc_equals_that_of_scikit_learn():
    auc = pytest.importorskip("sklearn.metrics").roc_auc_score
    tied, y = churn(X, tilt=1)["predict_proba"][:, 1].round(1), X[:, 0] > 1
    answers = [{"p": each} for each in tied.tolist()]
    assert score_rankings(answers, answers, y.tolist()).new.value == pytest.approx(auc(y, tied))


@pytest.mark.parametrize(
    ("new", "text"),
    [
        (lambda x: clicks(x[:, ::-1]) | {"predict": rare(x)}, "`predict_proba` is unrelated"),
        (lambda x: clicks(x) | {"predict": rare(x, 0.9)}, "twice as frequent"),
    ],
)
def test_records_alone_cast_doubt_on_a_model_of_rare_events(new, text):
    live = Version(lambda x: clicks(x) | {"predict": rare(x)})
    assert text in run_preflight(live, Version(new), X[:100]).findings


def fraud(x, share=1.0):
    p = share / (1 + np.exp(5 - 3 * x[:, 0]))
    return {"predict": rare(x), "predict_proba": np.stack([1 - p, p], axis=1)}


@pytest.mark.parametrize(
    ("live", "new", "text"),
    [
        (lambda x: x @ [1, 1, 0.5, 0], lambda x: x @ [0.3, 0.7, 0.5, 0], "follows only"),
        (fraud, lambda x: fraud(x, 0.5), "`predict_proba` follows only 50 %"),
        (lambda x: rare(x, 1), lambda x: rare(x * (x[:, 1:2] > 0), 1), "is much rarer"),
        (rare, lambda x: label(x, cuts=(2.3,), tilt=0.9), ""),
        (fraud, lambda x: fraud(x, 0.7), ""),
        (rare, lambda x: rare(x, 1.8), ""),
    ],
)
def test_records_alone_show_a_lost_feature_or_lost_labels(live, new, text):
    report = run_preflight(Version(live), Version(new), ROWS)
    assert report.verdict.has_passed
    assert (text in report.findings, "warning" in report.findings) == (True, bool(text))


@pytest.mark.parametrize(("scale", "has_passed"), [(3, False), (1.4, True)])
def test_a_holdout_with_the_same_bug_as_the_training_is_no_excuse(scale, has_passed):
    report = report_on(price, lambda x: price(scale * x), (X / scale, PRICED[1]), PRICED)
    assert report.verdict.has_passed == has_passed
    assert ("warning: it is clearly worse on the holdout of m@1" in report.findings) == has_passed


def test_versions_with_other_columns_are_compared_on_the_holdout_that_both_take():
    def wide(x):
        return price(x @ np.eye(4))

    narrow = X[:, :2], PRICED[1]
    report = report_on(wide, lambda x: price(x) + 20, narrow, PRICED)
    assert "clearly worse on the holdout of m@1" in report.verdict.reason
    assert report_on(price, wide, PRICED, narrow).verdict.has_passed


def targets(x):
    return x[:, :2] * [999, 1]


def named(x):
    return {"wide": targets(x)[:, 0], "narrow": targets(x)[:, 1]}


def one_hot(x):
    return np.eye(3)[x[:, :3].argmax(axis=1)]


@pytest.mark.parametrize(
    ("model", "y", "metric"),
    [
        (targets, targets(X), "r2"),
        (named, targets(X), "r2"),
        (lambda x: x.reshape(-1, 2, 2), X.reshape(-1, 2, 2), "r2"),
        (lambda x: x * [1, 1, 0, 0], X * [1, 1, 0, 0], "r2"),
        (lambda x: 1 / (1 + np.exp(-x[:, :2])), X[:, :2] > 0, "balanced_accuracy"),
        (lambda x: np.where(x > 0, "a", "b"), np.where(X > 0, "a", "b"), "balanced_accuracy"),
        (lambda x: x[:, :3], one_hot(X), "balanced_accuracy"),
        (lambda x: x[:, :3].argmax(axis=1), one_hot(X), "balanced_accuracy"),
    ],
)
def test_each_column_of_y_counts(model, y, metric):
    assert report_on(model, model, (X, y)).metrics == ((f"holdout_{metric}", 1),)
    worse = report_on(model, lambda x: model(x + x[:, 3:] * [0, 1.5, 0, 0]), (X, y))
    assert "clearly worse" in worse.verdict.reason


def test_r2_of_several_columns_equals_that_of_scikit_learn():
    r2 = pytest.importorskip("sklearn.metrics").r2_score
    answers, y = targets(X + X[::-1] / 2), targets(X)
    found = score([{"a": each} for each in answers.tolist()], "a", [*map(tuple, y.tolist())])
    assert found.value == pytest.approx(r2(y, answers))


def test_labels_in_another_form_give_no_wrong_score():
    assert score([{"a": "1"}, {"a": "2"}], "a", [1.0, 2.0]).value == 1
    with pytest.raises(rows.Unscorable, match="numbered from 0"):
        score([{"a": [0.9, 0.1]}, {"a": [0.1, 0.9]}], "a", [1, 2])


@pytest.mark.parametrize(
    ("changed", "has_holdout", "is_warned"),
    [(13, False, True), (12, False, False), (13, True, False)],
)
def test_many_changed_labels_need_a_holdout(changed, has_holdout, is_warned):
    requests = ROWS[-100:]

    def live(x):
        return np.where(x[:, 0] > 0, "yes", "no")

    def new(x):
        return live(np.where(np.isin(x[:, :1], requests[:changed, 0]), -x, x))

    holdout = (X[:100], live(X[:100])) if has_holdout else None
    report = run_preflight(Version(live), Version(new, holdout), requests)
    assert f"on {changed} of 100 recorded" in report.findings
    assert (report.verdict.has_passed, "warning" in report.findings) == (True, is_warned)


@pytest.mark.parametrize(("count", "agreeing"), [(30, 1), (30, 2), (100, 3)])
def test_a_few_equal_answers_hide_no_shift(count, agreeing):
    requests = ROWS[:count]

    def live(x):
        return 3 + x[:, 0]

    def new(x):
        return live(x) - 0.55 * requests[:, 0].std() * ~np.isin(x[:, 0], requests[:agreeing, 0])

    assert "warning" in run_preflight(Version(live), Version(new), requests).findings


def test_probabilities_that_change_a_lot_need_a_holdout_too():
    def model(x, doubted):
        confidence = np.where(np.isin(x[:, 0], ROWS[:doubted, 0]), 0.55, 0.99)
        p = np.where(x[:, 0] > 0, confidence, 1 - confidence)
        return {"predict": p > 0.5, "predict_proba": np.stack([1 - p, p], axis=1)}

    live, new = Version(lambda x: model(x, 0)), Version(lambda x: model(x, 15))
    assert "with a holdout" in run_preflight(live, new, ROWS[:100]).findings


def test_a_small_holdout_only_warns():
    report = report_on(label, lambda x: label(x, tilt=0.7), (X[:20], label(X[:20])))
    assert report.verdict.has_passed
    assert "too small to rule out chance" in report.findings


@pytest.mark.parametrize(("tilt", "has_passed"), [(0.5, True), (2, False)])
def test_a_live_version_that_has_memorized_the_new_holdout_sets_no_standard(tilt, has_passed):
    def live(x):
        return np.where(np.isin(x[:, 0], X), label(x), label(x, tilt=0.5))

    report = report_on(
        live, lambda x: label(x, tilt=tilt), LABELED, (ROWS[400:], label(ROWS[400:]))
    )
    assert report.verdict.has_passed == has_passed


@pytest.mark.parametrize(
    "holdout",
    [(X, X), (X[:0], X[:0, 0]), (X, np.full(200, np.nan)), (X * 1j, X[:, 0]), LABELED],
)
def test_a_holdout_that_fits_neither_version_gets_a_warning(holdout):
    report = report_on(price, price, holdout)
    assert report.verdict.has_passed
    assert "scored on the holdout: " in report.findings
