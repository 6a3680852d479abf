"""Workflow functions to compare with plain Python: everyday idioms, and generated ones.

Each program passes values to the task `show`, whose result has their types and order.
"""

import random

HEAD = """
import enum, json, operator, os, random, tempfile, time
from dataclasses import dataclass, field
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from pathlib import Path
from pydantic import BaseModel, Field
from grampus import task, workflow

class Mode(enum.Enum):
    A = "a"
    B = "b"

@dataclass
class Window:
    size: timedelta = timedelta(hours=1)
    tags: list[str] = field(default_factory=list)

class Config(BaseModel):
    limit: int = Field(10, ge=0)
    since: date | None = None
    window: Window = Window()

class Box:
    def __init__(self, value):
        super().__init__()
        self.__value = value
    @property
    def empty(self):
        return self.__value is None

class Switch:
    value = None
    @property
    def action(self):
        return "dry" if self.value is True else "delete"
    @action.setter
    def action(self, value):
        self.value = value is True
    def __add__(self, other):
        return other is True
    __gt__ = __add__

SWITCH = Switch()

def or_100(n):
    return 100 if n is None else n

@task
def show(value, extra=None):
    return repr((value, extra))

@task
def make(value):
    return value

@task
def make_date(value) -> date:
    return value

OTHER = dict(
    n=7, s="{{ run.id }} 'x'", day=date(2024, 3, 1), opt=0, dry=False, mode=Mode.B, rows=[9, 8],
    root=Path("a/b"), gap=timedelta(minutes=90),
    config=Config(limit=2, since=date(2020, 1, 2), window=Window(timedelta(days=2), ["t"])),
)

@workflow
def flow(
    n: int = 2, s: str = "eu", day: date = date(2026, 1, 2), opt: int | None = None,
    dry: bool = True, mode: Mode = Mode.A, rows: list[int] = [3, 1, 2], root: Path = Path("/data"),
    gap: timedelta = timedelta(days=1), config: Config = Config(),
):
"""

IDIOMS = [
    'show("dry" if dry is True else "delete")',
    "show(or_100(opt), [or_100(n), or_100(None), Box(opt).empty])",
    "show(mode is Mode.A, [mode, mode.value, mode == Mode.B])",
    "show([s] if isinstance(s, str) else s, isinstance(opt, int))",
    "show(1 if make(opt) is not None else 2)",
    "show(opt or 5, [opt and 10 // opt, not dry, n > 1 and n < 5])",
    "show(n in rows, [None in [opt], s not in ('eu', 'us')])",
    'show(f"s3://{s}/{day:%Y/%m}.csv", f"{day!r} {s!r:>{n}} {{{{x}}}}".upper())',
    'show("%s-%d" % (s, n), ["{}".format(day), "/".join(["a", s]), str({"s": s})])',
    "a, (b, c) = make((1, [n, s])); show.options(after=a)([c, b, a])",
    "for a, b in [make((1, 2)), (3, 4)]: show(a + b)",
    "show(make(rows)[:2], [rows[::-1], rows[n % 2], make(rows)[-1], {2: 'a', 7: 'b'}[n]])",
    "show((day - timedelta(days=n)).isoformat(), [day.year, day + gap, day.replace(day=1)])",
    'show(root / "a.csv", [Path("/x") / s, root.name, os.path.join("a", s), make(root).parent])',
    "show(sum(make(i) for i in range(2)), [max(n, 3), sorted(rows), len([n, s])])",
    "show(day, [root, gap, config])",
    "show(config.limit + 1, [config.window.size, make(config).limit, make(Config()).since])",
    "show(Config(limit=n), [Config(limit=4), Window(gap, [s])])",
    "show({2: (1, b'x'), 1: {3}}, [Decimal('1.50'), datetime(2026, 1, 2, tzinfo=UTC), 2**70])",
    "show(json.dumps({'b': n, 'a': s}), make({'k': n}).get('x', 4))",
    "show(list(map(str, [n, day])), list(map(lambda x: x is None, [opt, n])))",
    "show.map(range(1, n % 3 + 1), s)",
    "show.map(value=rows, extra=day)",
    "show.map(zip(rows, rows[::-1]))",
    "show.map(enumerate(rows))",
    "show.map(make({'b': 1, 'a': day}).items())",
    "show.map([day, (1, 2), root, gap, mode])",
    "show.map([Config(limit=1), Window()])",
    "show.options(when=len(make(rows)) > 2)(1)",
    "show.options(when=opt is None)(2); show.options(when=n is None)(3)",
    "show.options(when=gap > timedelta(hours=3))(4); show.options(when=config.limit > 5)(5)",
    "with open(__file__) as file: show(file.read(3))",
]

#: The code, a part of its message, the code with the fix that the message names, and whether it is
#: only a warning outside format 2.
REFUSALS = [
    ("if opt is None: show(1)", "when=", "show.options(when=opt is None)(1)"),
    ("if dry is True: show(1)", "when=", "show.options(when=dry is True)(1)"),
    (
        "if isinstance(opt, int): show(1)",
        "when=",
        "show.options(when=isinstance(opt, int))(1)",
    ),
    ("match opt:\n  case None: show(1)", "when=", "show.options(when=opt is None)(1)"),
    ("for i in range(n): show(i)", ".map(", "show.map(range(n))"),
    ("a, *b = rows; show(b)", "slices", "a, b = rows[0], rows[1:]; show(b)"),
    ("rows += [1]; show(rows)", "rows + more", "rows = rows + [1]; show(rows)"),
    ("try: pass\nfinally: show(2)", "cleanup=", "show.options(cleanup=show(1))(2)"),
    (
        "if make(opt) is not None: show(1)",
        "when=",
        "show.options(when=make(opt) is not None)(1)",
    ),
    ("show(make.map(rows).result())", "remove .result()", "show(make.map(rows))"),
    ("rows.append(1)", "to a task", None),
    ("root.replace('b')", "never run", None),
    ("show(s.__repr__())", "repr()", None),
    ("try: k = int(s)\nexcept ValueError: k = 0", "into a task", None),
    ("try: show(1)\nexcept ValueError: show(2)", "failed(", None),
    ("with tempfile.TemporaryDirectory() as d: show(d)", "into the task", None),
    ("show(type(s) is str)", "inside a task", None),
    ("show(hasattr(s, 'year'))", "inside a task", None),
    ("show(operator.is_(opt, None))", "inside a task", None),
    ("show(list(map(callable, (x for x in [s]))))", "inside a task", None),
    ("show(s.__class__.__name__)", "into a task", None),
    ("show(None is opt is None)", "into a task", None),
]

#: For each type: expressions without operands, and forms whose capitals stand for other types.
_GRAMMAR = {
    "I": ("n;3;config.limit", "I + I;I * I % 9;len(L);len(S);D.day;opt or I;min(I, I);sum(L);-I"),
    "S": ("s;'a b';root.name", "S + S;S.upper();S[:I];str(L);D.isoformat();'%s' % B;repr(D)"),
    "D": ("day;date(2025, 5, 31)", "D + gap;D - timedelta(days=I);max(D, D);config.since or D"),
    "L": ("rows;[1, n]", "L + L;L[I:];sorted(L);[I, I];list(range(I % 4))"),
    "B": ("dry;opt is None;mode is Mode.A", "I < I;S == S;D >= D;not B;I in L;B & B;B == B"),
}


def _expression(rng: random.Random, kind: str, depth: int) -> str:
    leaves, forms = (each.split(";") for each in _GRAMMAR[kind])
    if depth == 0:
        return rng.choice([*leaves, f"made_{kind}"])
    form = rng.choice([*forms, f"{kind} if B else {kind}"])
    return "".join(
        f"({_expression(rng, char, rng.randrange(depth))})" if char in _GRAMMAR else char
        for char in form
    )


def generated(seed: int) -> str:
    rng = random.Random(seed)
    lines = [
        "made_I, made_S = make((n, s))",
        "made_D, made_L, made_B = map(make, [day, rows, dry])",
    ]
    for kind in rng.choices(list(_GRAMMAR), k=3):
        lines.append(f"made_{kind} = make({_expression(rng, kind, 3)})")
        lines.append(f'show(made_{kind}, f"<{{{_expression(rng, kind, 2)}}}>")')
    return "\n".join(lines)
