"""Planning a rerun takes a linear number of steps."""

import sys

import pytest

from benchmarks.rerun_plans import SHAPES


def count_lines(function):
    lines, before = 0, sys.gettrace()

    def trace(*_):
        nonlocal lines
        lines += 1
        return trace

    function()  # This fills the caches.
    sys.settrace(trace)
    try:
        function()
    finally:
        sys.settrace(before)
    return lines


@pytest.mark.parametrize("shape", SHAPES)
def test_ten_times_the_calls_take_ten_times_the_steps(shape):
    assert count_lines(shape(400)) < 11 * count_lines(shape(40))
