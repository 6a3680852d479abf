"""A large result is loaded only if the function reads it, and sent again only if it has changed."""

import textwrap
import weakref

import pytest

from grampus.errors import UsageError
from grampus.sdk.dynamic.driver import Pending
from grampus.sdk.dynamic.large_results import LargeResults
from grampus.sdk.dynamic.local_history import LocalHistory
from tests.support.differential.running import imported

SOURCE = """
import asyncio
from grampus import task, workflow

@task
def make(first=1): return bytearray([first]) * 2**20

@task
async def later(): return make()

@task
def pair(): return make(1), make(2)

@task
def head(data, *others):
    while not isinstance(data, int):
        data = data[0]
    return data

def peek(data): return data[0]

@workflow
def child(data): return head(data)

@workflow(dynamic=True)
async def flow():
"""


@pytest.fixture
def run(tmp_path, monkeypatch):
    """Returns a program's result, whether it has loaded a large value, and whether it sent one."""
    seen, add, store = set(), LargeResults.add, LocalHistory.store
    monkeypatch.setattr(LargeResults, "add", lambda *args: seen.add("loaded") or add(*args))
    monkeypatch.setattr(LocalHistory, "store", lambda *args: seen.add("sent") or store(*args))
    monkeypatch.setattr("grampus.sdk.dynamic.large_results._MIN_PART_BYTES", 2**20)

    def run(body):
        (path := tmp_path / "program.py").write_text(SOURCE + textwrap.indent(body, "    "))
        with imported(path) as module:
            return module.flow.local().outputs["flow"], " ".join(sorted(seen))

    return run


@pytest.mark.parametrize(
    ("body", "result", "work"),
    [
        ("return head(make())", 1, ""),
        ("return child(make())", 1, ""),
        ("return head(await later())", 1, ""),
        ("x = make()\nreturn [head(data={0: [x]}) for _ in 'ab']", [1, 1], ""),
        ("xs = make.map([3, 4])\nreturn head.map(xs), head.submit(xs)", ([3, 4], 3), ""),
        ("return head.map(pair())", [1, 2], "loaded"),
        ("return head(*pair())", 1, "loaded"),
        ("a, b = pair()\nreturn head(b)", 2, "loaded"),
        ("x = make()\nreturn x[0], head([x])", (1, 1), "loaded"),
        ("return head(list(map(make, [5])))", 5, "loaded"),
        ("return head(await asyncio.gather(later()))", 1, "loaded"),
        ("head = peek\nreturn head(make())", 1, "loaded"),
        ("x = make()\nreturn locals()['x'][0]", 1, "loaded"),
        ("x = make()\ndef inner(): return x[0]\nreturn inner()", 1, "loaded"),
        ("x = 0\ndef f():\n nonlocal x\n x = make()\nf()\nreturn x[0]", 1, "loaded"),
        ("x = make()\nx += b'a'\nreturn head(x)", 1, "loaded sent"),
        ("x = make()\na = head(x)\nx[0] = 9\nreturn a, head(x)", (1, 9), "loaded sent"),
        ("x = pair()\nx[0][0] = 9\nreturn head(x)", 9, "loaded sent"),
        ("f = make.submit()\nf.result()[0] = 9\nreturn head(f.result())", 9, "loaded sent"),
    ],
)
def test_programs(run, body, result, work):
    assert run(body) == (result, work)


@pytest.mark.parametrize("items", ["range(100_001)", "range(10**30)", "enumerate([0] * 100_001)"])
def test_a_map_that_is_too_long_starts_nothing(run, monkeypatch, items):
    monkeypatch.delattr(LocalHistory, "_start")
    with pytest.raises(UsageError, match="too many items"):
        run(f"head.map({items})")


def test_a_result_that_the_function_has_dropped_is_freed():
    results, held, dropped = LargeResults(""), {1}, {2}
    results.add(Pending("a", "", number=0), held)
    results.add(Pending("a", "", number=1), dropped)
    dropped = weakref.ref(dropped)
    results.add(Pending("a", "", number=2), [])
    assert dropped() is None
    assert results.with_references([held])[0].call.number == 0
