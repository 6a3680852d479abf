"""The example of a model class, which no command in its guide uses."""

from __future__ import annotations

import re
from pathlib import Path

PAGE = (Path(__file__).parents[3] / "docs/serving/models.md").read_text()


def test_a_class_gets_the_folder_of_its_files(tmp_path: Path) -> None:
    import numpy as np

    (text,) = re.findall(r"```python\n(# predictor\.py\n.*?)```", PAGE, re.DOTALL)
    names: dict[str, type] = {}
    exec(text, names)
    (tmp_path / "weights").mkdir()
    np.save(tmp_path / "weights" / "w.npy", np.array([1.0, 2.0]))
    assert names["Predictor"](tmp_path).predict(np.array([[1.0, 1.0]])).tolist() == [3.0]
