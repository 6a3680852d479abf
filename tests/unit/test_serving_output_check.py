"""Which outputs of a model count as empty, or as not finite."""

import math

import pytest

from grampus.domain.answer_quality import Quality, read_output

pytestmark = pytest.mark.serving


@pytest.mark.parametrize(
    ("outputs", "expected"),
    [
        ([[0.0], [0], [False], ["null"]], Quality.GOOD),
        ([[1e308] * 40], Quality.GOOD),
        ([[{"label": "a", "score": 0}]], Quality.GOOD),
        ([["a"], [[0.5, math.nan]]], Quality.NON_FINITE),
        ([[1.0] * 40 + [-math.inf]], Quality.NON_FINITE),
        ([[{"score": math.inf}]], Quality.NON_FINITE),
        ([[None, None]], Quality.NON_FINITE),
        ([[1], [None]], Quality.EMPTY),
        ([[{"label": "a", "score": None}]], Quality.EMPTY),
        ([["a", ""]], Quality.EMPTY),
        ([[[]]], Quality.EMPTY),
        ([], Quality.EMPTY),
    ],
)
def test_arrays_and_json_are_rated_alike(outputs, expected):
    import json

    import numpy as np

    from grampus.serving.output_check import describe_output

    arrays = {str(n): np.array(each) for n, each in enumerate(outputs)}
    for result in (arrays, json.dumps({"predictions": outputs}).encode()):
        assert read_output(describe_output(result)) == expected
