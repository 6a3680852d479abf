"""The leader joins the results of a `map` without unpickling them."""

import io
import json
import pickle

import pytest

from grampus.domain.run import INLINE_LIMIT, Value
from grampus.domain.values.references import fill_in
from grampus.domain.values.trailer import Description, Trailer, encode_trailer, read_trailer
from grampus.scheduler.work.result_list import ResultList, trailer_of_json

A, B, C = "a" * 64, "b" * 64, "c" * 64


def trailer(results):
    return read_trailer(io.BytesIO(results.encode()), with_outline=True)


def contain(results, encoding, data, blob=None):
    results.contain(Value(encoding, None if blob else data, blob, len(data)), data)


def test_small_results_are_contained_in_order():
    results = ResultList()
    contain(results, "json", b"[1]")
    contain(results, "pickle", pickle.dumps({2}) + encode_trailer(Description(), b'{"opaque":"s"}'))
    assert pickle.loads(results.encode()) == [[1], {2}]
    assert json.loads(trailer(results).outline) == [{"json": [1]}, {"opaque": "s"}]
    assert (trailer(results).description.preview.shape, results.needs) == ((2,), {})
    contain(results, "pickle", pickle.dumps(3))
    assert trailer(results).outline is None  # With a gap, later elements would shift.


def test_references_fill_in_to_exactly_the_announced_size():
    stored = {A: b'"text"', B: pickle.dumps({2})}
    results = ResultList()
    results.refer(Value("json", None, A, 6), trailer_of_json(None))
    contain(results, "json", b"1")
    results.refer(Value("pickle", None, B, len(stored[B])), Trailer(Description(), None, 0))
    data = results.encode()
    filled = b"".join(stored.get(part, part) for part in fill_in(data))
    assert len(filled) == trailer(results).description.complete_size
    assert len(data) > INLINE_LIMIT
    assert trailer(results).description.references == ((A, 6), (B, len(stored[B])))


def test_a_list_keeps_the_blobs_that_it_or_its_outline_names():
    results = ResultList()
    inner = Trailer(Description(needs=(B,), complete_size=900), b"[]", 9)
    results.refer(Value("pickle", None, A, 9), inner)
    contain(results, "json", b"1", C)
    description = trailer(results).description
    assert (set(description.needs), description.references) == ({A, B, C}, ((A, 900),))


@pytest.mark.parametrize(
    ("data", "outline"),
    [
        (b"[1]", {"json": [1]}),
        (b'1},{"json":2', {"opaque": "invalid JSON"}),
        (None, {"opaque": "large value"}),
    ],
)
def test_only_valid_json_enters_an_outline(data, outline):
    assert json.loads(trailer_of_json(data).outline) == outline
