"""A param that would have no effect in a notebook fails its task."""

from __future__ import annotations

import pytest

from grampus.tasks.failure import TaskFailure

pytestmark = pytest.mark.workbench


def add(cells: list[str], params: dict[str, int]) -> None:
    """A cell that begins with `#p` has the tag `parameters`."""
    import nbformat

    from grampus.tasks.notebook.parameters import add_parameters

    made = [
        nbformat.v4.new_code_cell(text, metadata={"tags": ["parameters"] * text.startswith("#p")})
        for text in cells
    ]
    add_parameters(nbformat.v4.new_notebook(cells=made), "python", params)


@pytest.mark.parametrize(
    ("cells", "said"),
    [
        (["rows = 2"], "only in a cell with the tag `parameters`"),
        (["# How many rows\nimport os", "rows: int = 2  # rows"], "cell 2 assigns `rows`"),
        (["day, rows = 1, 2"], "cell 1 assigns `rows`"),
        (["rows = count()"], "cell 1 assigns `rows`"),
        (["get_ipython()\nrows = 2"], "cell 1 assigns `rows`"),
        (["rows <- 2"], "cell 1 assigns `rows`"),
        (["#p\nday = 1", "rows = 2"], "cell 2 assigns `rows`"),
        (["#p\nrow = 2"], "did you mean `row`"),
    ],
)
def test_a_param_without_effect_is_refused(cells: list[str], said: str) -> None:
    with pytest.raises(TaskFailure, match=said):
        add(cells, {"rows": 3})


@pytest.mark.parametrize(
    "cells",
    [
        ["#p\nrows = 2"],
        ["rows = 1", "#p\nrows = 2", "rows = rows + 1"],
        ["#p\nday = 2", "print(rows)"],
        ["#p\nrows = 2", "rows = int(rows)"],
        ["rows = globals().get('rows', 2)"],
        ["if 'rows' not in dir():\n    rows = 2"],
    ],
)
def test_a_param_that_cells_use_needs_no_tag(
    cells: list[str], capsys: pytest.CaptureFixture[str]
) -> None:
    add(cells, {"rows": 3})
    assert not capsys.readouterr().err


def test_a_param_for_other_notebooks_is_only_named(capsys: pytest.CaptureFixture[str]) -> None:
    add(["#p\nday = 2"], {"rows": 3})
    assert "no cell uses the param `rows`" in capsys.readouterr().err
