"""Updates a model with new data, and scores it before and after."""

from __future__ import annotations

import random
import shutil
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

import numpy as np

from grampus.tasks.failure import TaskFailure, one_line
from grampus.tasks.models.isolation.own_code import run_isolated
from grampus.tasks.models.judging import Score, judge
from grampus.tasks.models.model import Model
from grampus.tasks.models.new_data import read_known_rows
from grampus.tasks.models.opening import open_model, read_folder
from grampus.tasks.models.tensors import Array

#: What is left out when a folder becomes a version.
_NOT_STORED = shutil.ignore_patterns(".*", "__pycache__")


class Learned(NamedTuple):
    """The scores of a model before and after an update; None if it has no hold-out data."""

    before: Score | None
    after: Score | None
    #: Why the updated model can't be opened or scored, or "".
    failure: str = ""


def learn(folder: Path, target: Path, data: Mapping[str, Array], seed: int) -> Learned:
    """Updates the model in `folder` with `data`, and writes the files of the result into `target`.
    The new score comes from opening those files, because they are what gets served.

    `seed`: initializes the random numbers, so that equal data and an equal model give an equal
    result. Raises TaskFailure if the model cannot learn from the data, or cannot be opened."""
    holdout = _find_holdout(folder)
    before = run_isolated(folder, _fit, folder, target, dict(data), seed)
    with tempfile.TemporaryDirectory(prefix="grampus-updated-") as temporary:
        saved = Path(temporary)
        shutil.copyfile(folder / "manifest.json", saved / "manifest.json")
        shutil.copytree(target, saved / "files", ignore=_NOT_STORED)
        try:
            return Learned(before, run_isolated(saved, _open_and_score, saved, holdout))
        except Exception as error:
            reason = str(error) if isinstance(error, TaskFailure) else one_line(error)
            return Learned(before, None, f"the new model fails: {reason}")


def score_version(folder: Path) -> Score:
    """Returns the score of the model in `folder` on its holdout set."""
    score = run_isolated(folder, _open_and_score, folder, _find_holdout(folder))
    assert score is not None
    return score


def _fit(folder: Path, target: Path, data: Mapping[str, Array], seed: int) -> Score | None:
    """Writes the new files, and returns the score of the old ones."""
    model = open_model(folder)
    before = _score(model, _find_holdout(folder))
    with _seeded(seed):
        model.learn(data)
    shutil.copytree(folder / "files", target, dirs_exist_ok=True)
    for path in target.rglob("*"):
        path.chmod(0o700 if path.is_dir() else 0o600)
    model.save(target)
    return before


def _find_holdout(folder: Path) -> Path | None:
    name = read_folder(folder).holdout
    return folder / "files" / name if name else None


def _open_and_score(folder: Path, holdout: Path | None) -> Score | None:
    return _score(open_model(folder), holdout)


def _score(model: Model, holdout: Path | None) -> Score | None:
    if holdout is None:
        return None
    return judge(model, *read_known_rows(holdout))


@contextmanager
def _seeded(seed: int) -> Iterator[None]:
    """Makes random numbers repeatable within the block."""
    own, arrays = random.getstate(), np.random.get_state()
    random.seed(seed)
    np.random.seed(seed % 2**32)
    try:
        yield
    finally:
        random.setstate(own)
        np.random.set_state(arrays)
