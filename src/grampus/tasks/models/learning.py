"""Updates a model with new data, and scores it before and after."""

from __future__ import annotations

import random
import shutil
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

import numpy as np

from grampus.tasks.failure import TaskFailure, one_line
from grampus.tasks.models.judging import Score, judge
from grampus.tasks.models.new_data import read_data
from grampus.tasks.models.opening import open_model, read_folder
from grampus.tasks.models.tensors import Array


class Learned(NamedTuple):
    """The scores of a model before and after an update; None if it has no hold-out data."""

    before: Score | None
    after: Score | None
    #: Why the updated model has no score although the old one has, or "".
    failure: str = ""


def learn(folder: Path, target: Path, data: Mapping[str, Array], seed: int) -> Learned:
    """Updates the model in `folder` with `data`, and writes the files of the result into `target`.

    `seed`: initializes the random numbers, so that equal data and an equal model give an equal
    result. Raises TaskFailure if the model cannot learn from the data, or cannot be opened."""
    manifest = read_folder(folder)
    model = open_model(folder)
    holdout = read_data(folder / "files" / manifest.holdout) if manifest.holdout else None
    before = None if holdout is None else judge(model, holdout["x"], holdout["y"])
    with _seeded(seed):
        model.learn(data)
    shutil.copytree(folder / "files", target, dirs_exist_ok=True)
    for path in target.rglob("*"):
        path.chmod(0o700 if path.is_dir() else 0o600)
    model.save(target)
    if holdout is None or before is None:
        return Learned(None, None)
    try:
        after = judge(model, holdout["x"], holdout["y"])
    except TaskFailure:
        raise
    except Exception as error:
        return Learned(before, None, f"the new model fails: {one_line(error)}")
    return Learned(before, after)


def score_version(folder: Path) -> Score:
    """Returns the score of the model in `folder` on its holdout set."""
    holdout = read_data(folder / "files" / read_folder(folder).holdout)
    return judge(open_model(folder), holdout["x"], holdout["y"])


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
