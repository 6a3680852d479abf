"""A batch warns if an element leaves an environment variable for the next ones."""

import sys
from unittest.mock import Mock

import pytest

from grampus.tasks.batch_leaks import watching_leaks


@pytest.mark.parametrize(
    ("values", "imports", "warns"),
    [("-b-", False, True), ("ab", False, True), ("aaa", False, False), ("-b-", True, False)],
)
def test_only_the_first_element_and_imports_may_set_one(monkeypatch, values, imports, warns):
    def element(value):
        if value != "-":
            monkeypatch.setenv("SHOP_MODE", value)
            if imports:
                monkeypatch.setitem(sys.modules, "shop_library", sys)

    warnings = []
    with watching_leaks(Mock(bundle=None, scratch=""), element, warnings.append) as call:
        for value in values:
            call(value)
    assert ["variable SHOP_MODE" in text for text in warnings] == [True] * warns
