"""A fingerprint changes with a value, but not when the value is only used."""

import pickle
from collections import Counter, defaultdict
from dataclasses import dataclass
from functools import cached_property

import numpy as np
import pandas as pd
import pytest

from grampus.tasks.changes.fingerprint import Fingerprint

X, Y = np.arange(40.0).reshape(20, 2), np.arange(20) % 2


class Orders:
    def __init__(self):
        self._rows, self._mean, self._cache = [1], None, {}

    @cached_property
    def total(self):
        return self._cache.setdefault("total", sum(self._rows))

    @property
    def mean(self):
        self._mean = self.total / len(self._rows)
        return self._mean


@dataclass(slots=True)
class Point:
    x: float = float("nan")


def frame(repeat=1):
    columns = {
        "n": [2.0, None],
        "s": ["a", None],
        "c": pd.Categorical(["x", "y"]),
        "at": pd.to_datetime(["2026-01-01", None], utc=True),
        "i": pd.array([1, None], dtype="Int64"),
        "o": [[1], {}],
    }
    return pd.DataFrame(columns).iloc[[0, 1] * repeat].reset_index(drop=True)


def check(value, use, change):
    scope = {"v": pickle.loads(pickle.dumps(value)), "X": X, "Y": Y}
    before = Fingerprint(scope["v"]).checksum
    exec(use, scope)
    assert Fingerprint(scope["v"]).checksum == before
    exec(change, scope)
    assert Fingerprint(scope["v"]).checksum != before


@pytest.mark.parametrize(
    ("make", "use", "change"),
    [
        (lambda: [-1], "sorted(v)", "v[0] = -2"),
        (lambda: [{"n": n} for n in range(50_000)], "", "v[-1]['n'] = 0"),
        (lambda: {"a": {1, 2}}, "v['a'] = {2, 1}", "v['a'].add(3)"),
        (lambda: defaultdict(list), "v['a']", "v['a'].append(1)"),
        (Counter, "v['a']", "v['a'] += 1"),
        (bytearray, "", "v += b'a'"),
        (Orders, "v.mean", "v._rows.append(2)"),
        (Point, "", "v.x = 1"),
        (lambda: X, "v.sum()", "v[3, 1] = 0"),
        (lambda: np.ones(5_000_000), "v.sum()", "v *= 2"),
        (lambda: frame(20_000), "v.n.sum()", "v.fillna({'s': ''}, inplace=True)"),
    ],
)
def test_values(make, use, change):
    check(make(), use, change)


@pytest.mark.parametrize(
    "change",
    [
        "v['new'] = 1",
        "del v['s']",
        "v.columns = list('abcdef')",
        "v.index += 1",
        *(f"v.loc[1, {name!r}] = v.loc[0, {name!r}]" for name in ("n", "s", "c", "at", "i")),
    ],
)
def test_frames(change):
    check(frame(), "v.describe(); v.groupby('s').n.sum(); v.values; v.loc[0]; repr(v)", change)


@pytest.mark.serving
def test_models():
    from sklearn.linear_model import LogisticRegression
    from sklearn.pipeline import make_pipeline
    from sklearn.preprocessing import StandardScaler

    model = make_pipeline(StandardScaler(), LogisticRegression())
    check(model, "repr(v)", "v.fit(X, Y)")
    check(model.fit(X, Y), "v.predict(X); v.score(X, Y)", "v.fit(X, 1 - Y)")
