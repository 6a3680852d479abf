"""Workflows that rely on sharing a process or a folder, and correct ones that look like them."""

import textwrap

HEAD = """
import asyncio, os, random, sqlite3, textwrap
from dataclasses import dataclass, field
from pathlib import Path
from grampus import shell, task, workflow

CFG, LEVEL, SEEN, MEMO = {"env": "prod", "other": 1}, 1, [], {}
RNG, UNSEEDED = random.Random(0), random.Random()
HERE = Path(__file__).resolve().parent
TARGET = HERE.parent / "target"

@dataclass
class Box:
    rows: list = field(default_factory=list)

@task
def load(): return [{"n": 1}, {"n": 2}]
@task
def parts(): return {"a": [{"n": 1}], "b": [{"n": 2}]}
@task
def pair(): return [{"n": 1}], [{"n": 2}]
@task
def box(): return Box([{"n": 1}])
@task
def fill(rows):
    for row in rows:
        row["m"] = 0
@task
def filled(rows):
    rows.append({"n": 3})
    return rows
@task
async def fill_later(rows): rows.pop()
@task(cache=True)
def fill_once(rows): rows.pop()
@task
def mark(row): row["m"] = 0
@task
def add(n, rows): rows.append(n)
@task
def add_late(n, rows): n == 104 and rows.append(n)
@task
def wrapper(): return textwrap.TextWrapper()
@task
def narrow(wrapper): wrapper.width = 3
@task
def set_a(found): found["a"] = []
@task
def show(value, other=None): return repr(value)

@task
def create():
    sqlite3.connect("w.db").execute("create table if not exists t (n)").connection.close()
    return Path("w.db")
@task
def insert(db):
    sqlite3.connect(db, isolation_level=None).execute("insert into t values (1)").connection.close()
    return db
@task
def count(db, earlier=None):
    connection = sqlite3.connect(db)
    found = connection.execute("select count(*) from t").fetchone()[0]
    connection.close()
    return found
@task
def write(name):
    Path("out").mkdir(exist_ok=True)
    Path("out", name).write_text(name)
    return Path("out", name)
@task
def write_all(): return [write(name) for name in "abc"]
@task
def write_into(name): return write(name).parent
@task
def bad(paths): return [path for path in paths if path.name == "a"]
@task
def good(paths, bad): return [path.name for path in paths if path not in bad]
@task
def index(path, paths): return paths.index(path)
@task
def publish(path): (Path("/lake") / path).write_bytes(path.read_bytes())
@task
def joined(path): return len(os.path.join("/lake", path))
@task
def named(path): return str(Path("/lake") / path.name)
@task
def outside(): return (TARGET / "x.db").exists()
@task
def inside(): return (HERE / "x.db").exists()

def setting(): return CFG["env"]
@task
def env(): return setting()
@task
def env_of(n): return setting()
@task
def level(): return LEVEL
@task
def variable(): return os.getenv("LOST_CHANGE")
@task
def note(): SEEN.append(1)
@task
def note_by_alias():
    seen = SEEN
    seen.append(1)
@task
def note_in_copies():
    seen = SEEN[:]
    third = SEEN
    third = list(third)
    seen.append(1), third.append(1)
@task
def maybe_note(is_wanted): is_wanted and SEEN.append(1)
@task
def set_level(n):
    global LEVEL
    LEVEL = n
@task
def set_variable(text): os.environ["LOST_CHANGE"] = text
class Settings:
    rate, other = 1, 1
class Lazy:
    def __init__(self): self._data = None
    def load(self): self._data = {"n": 1}
    def get(self):
        if self._data is None: self.load()
        return self._data["n"]
    def peek(self): return self._data
LAZY = Lazy()
class Count:
    def __init__(self): self.n = 0
    def next(self):
        self.n += 1
        return self.n
COUNT = Count()
@task
def next_number(): return COUNT.next()
@task
def lazy(): return LAZY.get()
@task
def peek(): return LAZY.peek()
@task
def set_rate(n): Settings.rate = n
@task
def rate(): return Settings.rate
@task
def maybe_fill(rows, is_wanted): is_wanted and rows.append(1)
@task
def shortened(rows):
    rows.pop()
    return list(rows)
@task
def hides(path):
    try: return Path("/lake") / path
    except Exception: return None
@workflow
def sets_level(): set_level(2)
@task
def grid(): return __import__("numpy").zeros((2, 2))
@task
def bump(array): array += 1
@task
def notes(earlier): return len(SEEN)
@task
def memo(key): return MEMO.setdefault(key, key)
@task
def draw(n): return RNG.random()
@task
def draw_freely(n): return UNSEEDED.random() + random.random()
@task
def draw_reseeded(n):
    RNG.seed(n)
    return RNG.random()
@task
def generator(): return random.Random(0)
@task
def draw_from(n, rng): return rng.random()

class Odd:
    __dict__ = property(lambda self: 1 / 0)
    def __reduce__(self): return Odd, ()
@task
def odd(): return [Odd()]
@task
def remove(path): path.unlink()
@workflow
def creates(): return create()

@task

def helper(rows): return filled(rows)
@workflow
def graph_fills(rows: list): return filled(rows)
@workflow(dynamic=True)
def dynamic_fills(rows: list): return filled(rows)
@workflow(dynamic=True)
def pops(rows: list): rows.pop()
"""
ROWS, SHARED, SAME = "changed its copy of `rows`", "don't share variables", "same random numbers"
#: The bodies of workflow functions, each with a part of its refusal.
BOTH = {
    "rows = load(); fill(rows); show(rows)": ROWS,
    "rows = load(); fill(rows); return rows": "Return `rows`",
    "rows = load(); fill(rows); return {'all': rows}": ROWS,
    "rows = load(); filled(rows); show(rows)": "Use this task's result",
    "rows = load(); helper(rows); show([rows])": ROWS,
    "rows = load(); add(1, rows); show(len(rows))": ROWS,
    "rows = load(); mark(rows[0]); show(rows)": "copy of `row`",
    "rows = load(); mark.map(rows); show.map(rows)": "copy of `row`",
    "rows = load(); fill(rows); show.map(rows)": ROWS,
    "add.map([1, 2], load())": "another element",
    "add.map([1, 2], rows=[])": "another element",
    "add_late.map(range(106), load())": "another element",
    "w = wrapper(); narrow(w); show(w)": "copy of `wrapper`",
    "rows = [{}]; fill(rows); show(rows)": ROWS,
    "p = parts(); set_a(p); show(p['a'])": "copy of `found`",
    "a, b = pair(); fill(a); show(a)": ROWS,
    "b = box(); fill(b.rows); show(b)": ROWS,
    "rows = load(); graph_fills(rows); show(rows)": "the caller",
    "rows = load(); dynamic_fills(rows); show(rows)": "the caller",
    "rows = load(); pops(rows); show(rows)": "the caller",
    "db = create(); count(db, show(insert(db).name))": "`db` (the file w.db)",
    "db = creates(); insert(db); count(db)": "the file w.db",
    "db = create(); remove(db); show(db)": "the file w.db",
    "publish(write('a'))": "a received path is absolute",
    "joined(write('a'))": "a received path is absolute",
    "show(Path('/lake') / write('a'))": "a received path is absolute",
    "bad(write_into.map(['a', 'b']))": "separate copies of the folder out",
    "outside()": "outside the workflow's files",
    "CFG['env'] = 'test'; env()": SHARED,
    "CFG.update(env='test'); env()": SHARED,
    "global LEVEL; LEVEL = 2; level()": SHARED,
    "os.environ['LOST_CHANGE'] = 'test'; variable()": SHARED,
    "notes(note())": SHARED,
    "notes(note_by_alias())": SHARED,
    "notes(note_in_copies())": "",
    "notes(maybe_note(True))": SHARED,
    "notes(maybe_note(False))": "",
    "notes(0); note()": "",
    "note(); show(len(SEEN))": SHARED,
    "print(len(SEEN)); note()": "",
    "set_level(2); level()": SHARED,
    "set_level(1); level()": "",
    "sets_level(); level()": SHARED,
    "set_variable('test'); variable()": SHARED,
    "set_variable('prod'); variable()": "",
    "set_rate(2); rate()": SHARED,
    "set_rate(1); rate()": "",
    "for n in range(30): set_level(1 + n // 29)\nlevel()": SHARED,
    "for step in (note, level, lambda: notes(0)): step()": SHARED,
    "random.seed(1); draw_freely(1)": "seeds `random`",
    "rows = []; maybe_fill(rows, True); show(rows)": ROWS,
    "rows = []; maybe_fill(rows, False); show(rows)": "",
    "rows = load(); filled(rows); show(len(rows))": ROWS,
    "rows = load(); new = filled(rows); return len(rows) - len(new)": ROWS,
    "rows = load(); filled(rows); show(rows[-1])": ROWS,
    "rows = load(); n = len(rows); add(1, rows); show(f'{n} rows')": "",
    "p = parts(); a = p['a']; set_a(p); show(a)": "",
    "rows = load(); first = rows[0]; fill(rows); show(first)": ROWS,
    "a, b = pair(); n = len(a); add(1, a); show(n, len(b))": "",
    "lazy(); lazy()": "",
    "COUNT.next(); next_number()": SHARED,
    "LAZY.load(); peek()": SHARED,
    "g = grid(); bump(g); show(len(g), g.shape)": "",
    "hides(write('a'))": "a received path is absolute",
    "g = grid(); bump(g[0]); show(g)": "copy of `array`",
    "g = grid(); a, b = g[0], g[1]; bump(a); show(b); show(len(g))": "",
    "draw.map([1, 2])": SAME,
    "draw(1); draw(2)": SAME,
    "draw_from.map([1, 2], generator())": SAME,
    "rows = load(); show(rows); fill(rows)": "",
    "rows = load(); rows = filled(rows); rows = helper(rows); show(rows)": "",
    "rows = load(); n = len(rows); rows = filled(rows); show(n, rows)": "",
    "rows = load(); fill(rows); show(len(rows))": "",
    "rows = load(); filled(list(rows)); show(rows)": "",
    "rows = load(); mark(rows[0]); mark(rows[1])": "",
    "rows = load()\nfor i in range(2): mark(rows[i])": "",
    "mark.map(load()); add.map([1], load())": "",
    "filled([]); filled([])": "",
    "p = parts(); set_a(p); show(p['b'])": "",
    "a, b = pair(); fill(a); show(b)": "",
    "rows = load(); rows = graph_fills(rows); show(dynamic_fills(rows))": "",
    "db = create(); count(db); count(db); count(insert(db))": "",
    "named(write('a')); bad(write.map(['b', 'c'])); inside()": "",
    "db = create(); remove(db); show(db.name)": "",
    "count(insert(creates()))": "",
    "value = odd(); show(value); show(value)": "",
    "CFG['other'] = 2; env()": "",
    "env(); CFG['env'] = 'test'": "",
    "memo(1); memo(2)": "",
    "draw(1); draw_freely.map([1, 2]); draw_reseeded.map([1, 2])": "",
}
_APPEND = "shell('echo more >> {{ %s }}', name='append'%s)"
GRAPHS = {
    f"p = write('a'); {_APPEND % ('tasks.write.output', '')}; show(p)": "copy of out/a, but `show`",
    f"p = write_all(); {_APPEND % ('item', ', map=p')}; show(p)": "changed its copy of out/",
    "p = write_into('a'); shell('touch {{ tasks.write_into.output }}/b'); show(p)": "out/b",
    f"p = write('a'); show(p); {_APPEND % ('tasks.write.output', '')}": "",
    f"p = write_all(); {_APPEND % ('tasks.write_all.output[0]', '')}; show(p[1])": "",
    "p = write('a'); shell('cat {{ tasks.write.output }}'); show(p)": "",
}
DYNAMIC = {
    "rows = load()\nfor n in range(2): add(n, rows)": ROWS,
    "rows = load(); [add(n, rows) for n in range(2)]": ROWS,
    "rows = load(); [mark(row) for row in rows]; return rows": "copy of `row`",
    "rows = load(); same = rows; rows = filled(rows); return same": ROWS,
    "rows = load.submit(); fill(rows); show(rows)": ROWS,
    "rows = load()\ntry: return fill(rows)\nfinally: print(rows)": ROWS,
    "rows = load()\ndef report(): print(rows)\nfill(rows); report()": ROWS,
    "rows = load(); await asyncio.gather(fill_later(rows)); return rows": ROWS,
    "note(); return SEEN": SHARED,
    "rows = load()\ntry: fill(rows)\nexcept BaseException: pass\nreturn rows": ROWS,
    "p = parts(); p['n'] = shortened(p['a']); return p": ROWS,
    "p = parts(); p['a'] = shortened(p['a']); p['b'] = shortened(p['b']); return p": "",
    "p = parts()\nfor key in p: p[key] = shortened(p[key])\nreturn p": "",
    "b = box(); b.rows = shortened(b.rows); return b": "",
    "g = grid(); a, b = g[:, 0], g[:, 1]; bump(a); show(b)": "",
    "g = grid(); column = g[:, 0]; bump(g); show(column)": "copy of `array`",
    "env_of.map(range(25))\nCFG['env'] = 'test'\nenv_of(0)": SHARED,
    "rows = load()\nwhile len(rows) < 5: rows = filled(rows)\nreturn rows": "",
    "for row in load(): mark(row)": "",
    "rows = load(); [mark(row) for row in rows]": "",
    "p = parts()\nfor key in p: p[key] = filled(p[key])\nreturn p": "",
    "b = box(); b.rows = filled(b.rows); return b": "",
    "rows = load()\nif rows: fill(rows)\nelse: show(rows)": "",
    "rows = load(); return filled(rows) if rows else rows": "",
    "rows = load(); job = filled.submit(rows); rows = job.result(); return rows": "",
    "rows = load()\nfor _ in range(3):\n try: fill(rows); break\n except OSError: show(rows)": "",
    "rows = []\nfor _ in range(2): rows.append({}); fill(rows); rows.clear()": "",
    "if not load(): CFG['env'] = 'test'\nenv()": "",
}


def declare(name: str, body: str, dynamic: bool) -> str:
    keyword = "async def" if "await" in body else "def"
    return f"@workflow(dynamic={dynamic})\n{keyword} {name}():\n{textwrap.indent(body, '    ')}\n"


def write_project(folder, text):
    (folder / "grampus.yaml").write_text("project: p\nformat: 3\nworkflows: [program.py]\n")
    (folder / "program.py").write_text(HEAD + text)
    return folder / "program.py"
