"""Two versions are scored on the same rows of a holdout."""

import io
import json

import pytest

np = pytest.importorskip("numpy")

from grampus.server.preflight.holdout import rows  # noqa: E402
from grampus.server.preflight.holdout.scores import score  # noqa: E402
from grampus.tasks.models.judging import score_answers  # noqa: E402
from tests.preflight_bench import Version, run_preflight  # noqa: E402
from tests.unit.test_preflight_comparison import ROWS, churn, label, price  # noqa: E402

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
    body = json.loads(rows.write_request([["7", "2.0", "0.5", "False"]], (4,), inputs))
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
