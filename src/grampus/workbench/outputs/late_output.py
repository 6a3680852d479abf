"""Puts the output of cells into the newest version of their notebook. It does no I/O."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any, NamedTuple

from grampus.workbench.merging.cell_ids import add_cell_ids
from grampus.workbench.outputs.cell_output import Output, stream_output

OTHER_CODE = "[This output comes from another version of the cell's code]\n"


class Result(NamedTuple):
    code: str
    execution_count: int | None
    outputs: list[Output]


def with_results(content: bytes, results: Mapping[str, Result]) -> bytes | None:
    """`results` is by cell ID. It never adds a cell or changes a source. Returns None if nothing
    changes, and raises ValueError if `content` isn't a notebook."""
    try:
        notebook = json.loads(content)
        add_cell_ids(notebook)
        cells = [each for each in notebook["cells"] if each["cell_type"] == "code"]
        changed = [_apply(each, results[each["id"]]) for each in cells if each["id"] in results]
    except (LookupError, TypeError, AttributeError) as error:
        raise ValueError("it isn't a notebook in format 4") from error
    if not any(changed):
        return None
    text = json.dumps(notebook, ensure_ascii=False, indent=1, sort_keys=True)
    return f"{text}\n".encode(errors="replace")


def _apply(cell: dict[str, Any], result: Result) -> bool:
    outputs = result.outputs
    if "".join(cell["source"]) != result.code:
        if not outputs or cell.get("execution_count") not in (None, result.execution_count):
            return False  # The other code has a result of its own.
        outputs = [stream_output("stderr", OTHER_CODE), *outputs]
    fields = {"execution_count": result.execution_count, "outputs": list(map(_in_lines, outputs))}
    is_changed = any(cell.get(name) != value for name, value in fields.items())
    cell.update(fields)
    return is_changed


def _in_lines(output: Output) -> Output:
    """Jupyter stores text line by line, for the sake of diffs."""
    if "text" in output:
        return {**output, "text": output["text"].splitlines(keepends=True)}
    if not isinstance(data := output.get("data"), dict):
        return output
    texts = {x: text for x, text in data.items() if x.startswith("text/") and isinstance(text, str)}
    lines = {kind: text.splitlines(keepends=True) for kind, text in texts.items()}
    return {**output, "data": data | lines}
