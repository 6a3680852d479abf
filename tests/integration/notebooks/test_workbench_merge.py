"""How a page merges two versions of a notebook."""

import json
import random
import subprocess
import sys
from itertools import permutations, product
from pathlib import Path

import msgspec
import pytest

import grampus
from grampus.tasks.notebook.conflicts import find_conflicts
from grampus.workbench.merging.cell_ids import add_cell_ids
from grampus.workbench.merging.sources import Versions, merge_sources

pytestmark = pytest.mark.nodejs

SCRIPT = Path(grampus.__file__).parent / "workbench/merging/merge.js"
NBDIME = """
import json, sys
sys.path.append(f"{sys.prefix}/nbdime")
import nbdime, nbformat

def merge(sides):
    empty = nbformat.v4.new_notebook()
    merged, decisions = nbdime.merge_notebooks(
        *(nbformat.from_dict({**empty, "cells": cells}) for cells in sides)
    )
    return None if any(x.conflict for x in decisions) else [x.source for x in merged.cells]

print(json.dumps([merge(sides) for sides in json.load(sys.stdin)]))
"""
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
    ("c a b", "b a c", "c b a"),
    ("b a c", "c a b", "c b a"),
    ("b c a", "a c b", "c b a"),
    ("b a c", "b a c", "b a c"),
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
        assert result["conflicts"] == (expected in ("a1 a2 b c", "a b2 c", "b1"))
        assert all(
            x["metadata"]["trusted"] == ("ours" in x["outputs"]) for x in merged if x["outputs"]
        )


def test_opposite_moves_are_a_conflict():
    given = json.dumps([cells("a x y b"), cells("x y a b"), cells("a b x y")])
    call = f"grampusMerge.mergeCells(...{given}).cells.map((x) => x.id + (x.metadata.tags ?? [])) "
    program = f"{SCRIPT.read_text()}\nconsole.log(...{call})"
    assert subprocess.check_output(["node"], input=program, text=True) == "xconflict y a b\n"


#: The base, ours, theirs and the result. Each letter is a line, and "!" marks an open conflict.
EDITS = [
    ("abc de", "Abc de", "abC de", "AbC de"),
    ("abc de", "Abc de", "abc dE", "Abc dE"),
    ("abc de", "Abc de", "Xbc de", "Abc Xbc! de"),
    ("abc de", "Abc de", "new abc de", "new Abc de"),
    ("abc de", "Abc de", "new abC de", "new AbC de"),
    ("abc de", "Abc de", "de abC", "de AbC"),
    ("abc de", "abc De", "de", "De"),
    ("abc de", "Abc de", "XYZ de", "Abc XYZ! de"),
    ("abc de", "Abc de", "de", "Abc! de"),
    ("abc de", "de", "abc de new", "de new"),
    ("abc de", "abc de new", "abC de new", "abC de new"),
    ("a s b s", "a s b S", "a b s", "a b S"),
    ("x st x st", "x sT x st", "x nst x st", "x nsT x st"),
    ("xy s xy s", "xy s Xy s", "xyz sz xy n s", "xyz sz Xy n s"),
    ("a st b st", "a st b sT", "a n stu B st", "a n stu B sT"),
    ("st st", "sT st", "nst st", "nsT st"),
    ("abcdx abcdy", "abcdx Abcdy", "abCdy", "AbCdy"),
    ("a s s", "a s S", "a s", "a s! S!"),
    ("a s s", "a S s", "a s", "a S!"),
    ("a s", "a S", "a s s", "a S! s"),
    ("a s s", "A s s", "a s", "A s"),
]


def with_ids(text, style):
    found = [{"cell_type": "code", "source": "\n".join(each)} for each in text.split()]
    if style != "missing":
        for number, cell in enumerate(found):
            cell["id"] = style.format(number)
    add_cell_ids({"cells": found})
    return found


def test_cells_match_by_content():
    given, cases = [], []
    styles = [("{}a", "{}"), ("{}", "{}"), ("cell-{}", "cell-{}"), ("{}a", "{}b"), ("missing",) * 2]
    for (*texts, expected), (before, after) in product(EDITS, styles):
        base, ours, theirs = map(with_ids, texts, (before, "{}ours", after))
        # Our page keeps the IDs, and only ever deletes the first cell here.
        for old, cell in zip(base[-len(ours) :], ours, strict=False):
            cell["id"] = old["id"]
        given.append([base, ours, theirs])
        cases.append((expected, texts, after))
    for (expected, *case), result in zip(cases, merge_all(given), strict=True):
        conflicts = dict(find_conflicts(result["cells"]))
        shown = (x["source"] + "!" * (at in conflicts) for at, x in enumerate(result["cells"]))
        assert " ".join(shown).replace("\n", "") == expected, case


def merge_all(triples):
    given = []
    for sides in triples:
        named = dict(zip(("base", "ours", "theirs"), sides, strict=True))
        given.append([msgspec.to_builtins(merge_sources(msgspec.convert(named, Versions))), *sides])
    merge = "([matching, ...sides]) => grampusMerge.mergeMatched(...sides, () => 'x', matching)"
    program = f"{SCRIPT.read_text()}\nconsole.log(JSON.stringify({json.dumps(given)}.map({merge})))"
    return json.loads(subprocess.check_output(["node"], input=program, text=True))


def test_every_move_is_kept_or_is_a_conflict():
    def swaps(order):
        return {
            (x, y) for x, y in product(order, order) if x < y and order.index(x) > order.index(y)
        }

    orders = list(permutations("abcd"))
    pairs = list(product(orders, orders))
    results = merge_all([cells(" ".join(side)) for side in ("abcd", *pair)] for pair in pairs)
    for (ours, theirs), result in zip(pairs, results, strict=True):
        fitting = [each for each in orders if swaps(each) == swaps(ours) | swaps(theirs)]
        advice = [text for _, text in find_conflicts(result["cells"]) if "the order" in text]
        assert len(advice) == result["conflicts"] == (not fitting)
        assert tuple(cell["id"] for cell in result["cells"]) == (*fitting, ours)[0]


@pytest.mark.workbench
def test_what_nbdime_merges_without_a_conflict_gets_the_same_cells():
    chance = random.Random(1)

    def cell(id, lines):
        fields = {"metadata": {}, "outputs": [], "execution_count": None}
        return {"id": id, "cell_type": "code", "source": "\n".join(lines), **fields}

    def edited(side):
        found = [cell(id, (f"{id}_{n} = {id}({n})" for n in range(7))) for id in "abcd"]
        at, line = chance.randrange(4), chance.randrange(7)
        match side and chance.choice(["edit", "edit", "add", "delete"]):
            case "edit":
                found[at]["source"] = found[at]["source"].replace(f"({line})", f"({side})")
            case "add":
                found.insert(at, cell(side, [f"print('{side}')"]))
            case "delete":
                del found[at]
        return found

    triples = [[edited(side) for side in ("", "ours", "theirs")] for _ in range(100)]
    peer = subprocess.check_output(
        [sys.executable, "-c", NBDIME], input=json.dumps(triples).encode()
    )
    compared = [each for each in zip(json.loads(peer), merge_all(triples), strict=True) if each[0]]
    assert len(compared) > 70
    for expected, result in compared:
        assert ([each["source"] for each in result["cells"]], result["conflicts"]) == (expected, 0)
