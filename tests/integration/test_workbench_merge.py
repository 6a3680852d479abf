"""How a page merges two versions of a notebook."""

import json
import subprocess
from pathlib import Path

import pytest

import grampus

pytestmark = pytest.mark.nodejs

SCRIPT = Path(grampus.__file__).parent / "workbench/merging/merge.js"
#: Ours, theirs and the result, for the base "a b c". A cell's ID is the first letter of its source,
#: and its output follows a colon.
CASES = [
    ("a1 b c", "a b c2", "a1 b c2"),
    ("a1 b c", "a1 b c", "a1 b c"),
    ("a1 b c", "a2 b c", "a1 a2 b c"),
    ("a x y b c", "a z w b c", "a z w x y b c"),
    ("x a b c", "a b c y", "x a b c y"),
    ("a c", "a b x c", "a x c"),
    ("a c", "a b2 c", "a b2 c"),
    ("a b1 c", "", "b1"),
    ("a c", "a b:late c", "a c"),
    ("c a b", "a2 b c", "c a2 b"),
    ("a x b c", "c b a", "c b a x"),
    ("a1 b:ours c", "a:late b c", "a1:late b:ours c"),
    ("a:old b:ours c", "a2:new b:theirs c", "a2:new b:ours c"),
]


def cells(text, is_trusted=False):
    return [
        {"id": source[0], "cell_type": "code", "source": source, "outputs": outputs}
        | {"metadata": {"trusted": is_trusted}}
        for source, *outputs in (each.split(":") for each in text.split())
    ]


def test_cells_merge_by_id():
    given = [[cells("a b c"), cells(ours, True), cells(theirs)] for ours, theirs, _ in CASES]
    call = f"{json.dumps(given)}.map((each) => grampusMerge.mergeCells(...each, () => 'new'))"
    program = f"{SCRIPT.read_text()}\nconsole.log(JSON.stringify({call}))"
    results = json.loads(subprocess.check_output(["node"], input=program, text=True))
    for (*_, expected), result in zip(CASES, results, strict=True):
        merged = result["cells"]
        assert " ".join(":".join([x["source"], *x["outputs"]]) for x in merged) == expected
        assert len({each["id"] for each in merged}) == len(merged)
        assert result["conflicts"] == ("a1 a2" in expected)
        assert all(
            x["metadata"]["trusted"] == ("ours" in x["outputs"]) for x in merged if x["outputs"]
        )
