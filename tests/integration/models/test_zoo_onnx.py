"""ONNX models answer by every way in as onnxruntime does."""

import pytest

from tests.support.samples.onnx_models import FP32, INT64, graph_onnx
from tests.support.zoo.comparison import check
from tests.support.zoo.entry import Entry

pytestmark = pytest.mark.serving

COLUMN = (FP32, ["n"])
MODELS = {
    "several_inputs": graph_onnx(
        [("Sub", ["price", "cost"], ["margin"]), ("Div", ["price", "cost"], ["ratio"])],
        {"price": COLUMN, "cost": COLUMN},
        {"margin": COLUMN, "ratio": COLUMN},
    ),
    "scalar": graph_onnx(
        [("Mul", ["price", "rate"], ["y"])], {"price": COLUMN, "rate": (FP32, [])}, {"y": COLUMN}
    ),
    "indexes": graph_onnx(
        [("Gather", ["taxes", "kind"], ["tax"]), ("Mul", ["price", "tax"], ["y"])],
        {"kind": (INT64, ["n"]), "price": COLUMN},
        {"y": COLUMN},
        {"taxes": [1.07, 1.19]},
    ),
}


@pytest.mark.parametrize("name", MODELS)
def test_a_model_answers_as_onnxruntime(name, tmp_path):
    import numpy as np
    import onnxruntime
    import pandas as pd

    (tmp_path / "model.onnx").write_bytes(MODELS[name])
    session = onnxruntime.InferenceSession(MODELS[name])
    table = pd.DataFrame({
        "price": np.array([10.5, 3, np.nan], "f4"), "cost": np.array([2, 4.25, 1], "f4"),
        "rate": np.array([2, 0.5, 2], "f4"), "kind": [1, 0, 1],
    })[[each.name for each in session.get_inputs()]]  # fmt: skip

    def answer(rows):
        found = [
            session.run(None, {
                each.name: rows[each.name].to_numpy()[at : at + 1].reshape([1] * len(each.shape))
                for each in session.get_inputs()
            })
            for at in range(len(rows))
        ]  # fmt: skip
        names = [each.name for each in session.get_outputs()]
        return dict(zip(names, map(np.concatenate, zip(*found, strict=True)), strict=True))

    check(Entry(tmp_path / "model.onnx", table, answer), tmp_path)
