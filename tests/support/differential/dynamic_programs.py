"""Dynamic workflows to compare with plain Python. They extend the programs for graphs."""

import random
import textwrap
from pathlib import Path

from tests.support.differential.programs import HEAD, IDIOMS, _expression, generated
from tests.support.differential.running import write

_MORE = """
import asyncio, subprocess, threading, urllib.error

class Picky(Exception):
    def __init__(self, code, *, where):
        super().__init__(f"{code} in {where}")
        self.code, self.lock = code, threading.Lock()

class Doubling(Exception):
    def __init__(self, text):
        super().__init__(f"bad {text}")

ERRORS = [
    lambda: KeyError("k"),
    lambda: FileNotFoundError(2, "No such file", "a.csv"),
    lambda: Picky(7, where="eu"),
    lambda: Doubling("row"),
    lambda: urllib.error.HTTPError("http://example.org", 404, "Not Found", None, None),
    lambda: subprocess.CalledProcessError(3, ["ls"], output=b"x" * 50_000),
    lambda: json.JSONDecodeError("bad", "{", 1),
    lambda: ExceptionGroup("two", [Picky(1, where="a"), ValueError(2)]),
]

@task
def throw(number):
    raise ERRORS[number]()

@task
def odd(number):
    if number % 2 == 0:
        raise ValueError(number)
    return number

@task
def push(items, /, *more, when: date = None):
    items.extend(more)
    return items, when

@task
async def double(number):
    await asyncio.sleep(0)
    return 2 * odd(number)

STEPS = {"odd": odd}

class Doubler:
    def apply(self, value):
        return push([value], value)

@workflow(dynamic=True)
def nested(number: int, day: date, text: str = ""):
    return odd(number), day, text

@workflow
def graph(items: list[int]):
    return make.map(items)

@workflow(dynamic=True)
"""

DYNAMIC_IDIOMS = [
    *(each for each in IDIOMS if ".options(" not in each),
    "k = 0\nwhile (k := make(k + 3)) < n: show(k)\nelse: show(-k)",
    "match make((opt, s)):\n  case (None, t): show(t)\n  case _: show(type(make(day)))",
    "for i in range(len(ERRORS)):\n  try: throw(i)\n  except Exception as e:\n"
    "    show((type(e), str(e)), [getattr(e, a, 0) for a in ['code'] if a in vars(e)])",
    "try: throw(1)\nexcept OSError as e: show(e.errno, e.filename)\nfinally: show('end')",
    "try: throw(7)\nexcept* Picky as e: show(e.exceptions[0].code)\nexcept* ValueError: show(0)",
    "own = [1]; show(push([*own], 2, when='2026-01-02')); own.append(3); show(own)",
    "f = make.submit(rows); show({'a': [f]}, push.submit([], f, f))\n"
    "show(f.result() is f.result())",
    "try: show(make.submit(odd.submit(2)))\nexcept ValueError as e: show(e.args)",
    "try: odd.options(max_parallel=2).map([1, 4, 6, 3])\nexcept ValueError as e: show(e.args)",
    "show(make.map([]), make.map(i for i in rows))",
    "show(STEPS['odd'](3), Doubler().apply(s))",
    "show(len(make('x' * 30_000)), len(make(bytes(200_000))))",
    "try: show(nested(n, day, text=s)); nested(2, day)\nexcept ValueError as e: show(e.args)",
    "show(graph(rows))",
]

ASYNC_IDIOMS = [
    "show(await double(3), await make.submit(day))",
    "show(await asyncio.gather(*map(double, rows), return_exceptions=True))",
    "async def chain(i): return await double(await double(i) + 1)\n"
    "show(await asyncio.gather(*map(chain, [1, 3, 5])))",
    "try:\n  async with asyncio.TaskGroup() as g: g.create_task(double(2)); g.create_task("
    "asyncio.sleep(500))\nexcept* ValueError as e: show(e.exceptions)",
    "try: await asyncio.wait_for(asyncio.sleep(500), 0.01)\nexcept TimeoutError: show('late')",
    "async with asyncio.timeout(500): show(await double(1), await asyncio.sleep(0.01, 'woke'))",
    "done, _ = await asyncio.wait([asyncio.create_task(double(i)) for i in (1, 3, 5, 7)])\n"
    "show(sorted([make(f.result()) for f in [*done, *{make.submit(i) for i in range(4)}]]))",
    "show(sorted([await f for f in asyncio.as_completed([double(i) for i in (1, 3, 5, 7)])]))",
]


def write_dynamic(folder: Path, body: str) -> Path:
    path = write(folder, "")
    head = HEAD.replace(
        "@workflow\n", _MORE + ("async " if "asyncio" in body or "await" in body else "")
    )
    path.write_text(head + textwrap.indent(body, "    ") + "\n")
    return path


def _statement(rng: random.Random, depth: int) -> str:
    def value(kind: str) -> str:
        return _expression(rng, kind, 1)

    def block() -> str:
        return "\n" + textwrap.indent(_statement(rng, depth - 1), "  ") + "\n"

    match rng.choice(["if", "for", "try"] if depth else ["call", "submit", "map"]):
        case "if":
            return f"if make({value('B')}):{block()}else:{block()}"
        case "for":
            return f"for made_I in make({value('L')})[:2]:{block()}"
        case "try":
            return f"try: show(odd({value('I')}))\nexcept ValueError:{block()}finally:{block()}"
        case "submit":
            return f"show([make.submit({value('S')}), make.submit({value('D')}).result()])"
        case "map":
            return f"made_L = make.map(({value('L')})[:3]); show(made_L)"
    return f"made_I = make(({value('I')}) % 50); show(made_I)"


def generated_dynamic(seed: int) -> str:
    return f"{generated(seed)}\n{_statement(random.Random(seed), 3)}"
