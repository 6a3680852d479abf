"""Which params of a notebook certainly have no effect, and which only may have none."""

from __future__ import annotations

import json
from typing import Any

import pytest

from grampus.tasks.notebook.param_names import read_params


def notebook(*sources: str | list[str], tag: str = "parameters", **metadata: Any) -> bytes:
    cells = [
        {"cell_type": "code", "source": source, "metadata": {"tags": [tag]} if not n else {}}
        for n, source in enumerate(sources)
    ]
    return json.dumps({"cells": cells, "metadata": metadata, "nbformat": 4}).encode()


DEFAULTS = ["rows: int = 2  # or `limit`\n", "day = '2026-01-01'"]


@pytest.mark.parametrize(
    ("content", "wrong"),
    [
        (notebook(DEFAULTS, "%matplotlib inline\nprint(rows)"), ["rws"]),
        # It has no default, but is used.
        (notebook(DEFAULTS, "print(rws)"), []),
        (notebook(DEFAULTS, "frame.query('x > @rws')"), []),
        # The code reads variables by names that are computed.
        (notebook(DEFAULTS, "show(**globals())"), []),
        (notebook(DEFAULTS, "%run -i more.py"), []),
        (notebook(DEFAULTS, "print(rows)", tag=""), []),
        (notebook(DEFAULTS, kernelspec={"language": "R"}), []),
        (notebook(DEFAULTS, kernelspec={"language": "python"}), ["rws"]),
    ],
)
def test_params_without_effect(content: bytes, wrong: list[str]) -> None:
    found = read_params(content)
    assert found is not None
    assert found.without_effect(["rows", "day", "limit", "rws"]) == wrong


def test_the_cell_of_an_earlier_run_does_not_count() -> None:
    cells = json.loads(notebook("rows = 2"))
    old = {"cell_type": "code", "source": "rws = 3", "metadata": {"tags": ["injected-parameters"]}}
    cells["cells"].append(old)
    found = read_params(json.dumps(cells).encode())
    assert found is not None
    assert found.without_effect(["rws"]) == ["rws"]
    assert found.names == ["rows"]


@pytest.mark.parametrize("content", [b"", b"\xff", b"[]", b'{"worksheets": []}', b'{"cells": [1]}'])
def test_what_is_no_notebook_is_not_judged(content: bytes) -> None:
    assert read_params(content) is None
