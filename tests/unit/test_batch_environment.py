"""Each element of a batch gets the variables and files that its own process would have."""

import os
import sys
import time
from types import ModuleType
from unittest.mock import Mock

import pytest

from grampus.tasks.batch_leaks import watching_leaks

TOP = """
import functools, gzip, io, mmap, os, sqlite3, subprocess, tempfile, threading, time
from pathlib import Path
def put(value="a"): os.environ["SHOP"] = value
def get(): return os.getenv("SHOP")
"""
SETUP = """
import functools, os
_is_ready = None
def prepare():
    global _is_ready
    if not _is_ready:
        _is_ready, os.environ["SHOP"] = True, "a"
@functools.cache
def connect(): os.environ["SHOP"] = "a"
"""


@pytest.fixture
def run(tmp_path, monkeypatch, capsys):
    """Returns the results of three elements, the warnings, and the log."""
    (bundle := tmp_path / "bundle").mkdir()
    (bundle / "lines").write_text("x\ny\nz\nend\n")
    (bundle / "shop_library.py").write_text("import os; os.environ['SHOP'] = 'library'")
    (bundle / "shop_setup.py").write_text(SETUP)
    (tmp_path / "shop_client.py").write_text(SETUP)
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.chdir(bundle)
    monkeypatch.syspath_prepend(bundle)
    monkeypatch.setattr("sys.dont_write_bytecode", True)
    for name, value in (("SHOP", ""), ("GIVEN", "given"), ("TZ", "UTC")):
        monkeypatch.setenv(name, value)
    del os.environ["SHOP"]
    time.tzset()
    module = ModuleType("batched")
    module.__file__, module.OUTSIDE = str(bundle / "batched.py"), tmp_path
    monkeypatch.setitem(sys.modules, "batched", module)

    def run(top, body, items="abc"):
        source = f"{TOP}{top}\ndef each(x):\n global MODEL\n {body}"
        exec(compile(source, module.__file__, "exec"), vars(module))
        warnings, putenv = [], os.putenv
        spec = Mock(bundle=str(bundle), scratch="")
        with watching_leaks(spec, module.each, warnings.append) as call:
            results = [call(item) for item in items]
        assert os.putenv is putenv
        return results, warnings, capsys.readouterr().err

    yield run
    for name in {"F", "G"} & vars(module).keys():
        vars(module)[name].close()
    for name in ("shop_library", "shop_setup", "shop_client"):
        sys.modules.pop(name, None)
    monkeypatch.undo()
    time.tzset()


MAPPED = "with open('lines', 'r+') as G: F = mmap.mmap(G.fileno(), 0)"
OWN_FOLDER = "Path(T := tempfile.mkdtemp(dir=OUTSIDE), 'a').touch(); return os.listdir(T)"
PATCHED = "os.environ.setdefault('SHOP', x)\n with patch.dict(os.environ, A='1'): return get()"
ZONE = "old = time.tzname[0]; os.environ['TZ'] = 'ABC3'; time.tzset(); return old"


@pytest.mark.parametrize(
    ("top", "body", "results"),
    [
        ("", "return os.environ.setdefault('SHOP', x)", list("abc")),
        ("", "x == 'a' and put(); return get()", ["a", None, None]),
        ("", "x == 'b' and put(); return get()", [None, "a", None]),
        ("", "return os.environ.pop('GIVEN')", ["given"] * 3),
        ("", "os.environ['GIVEN'] += x; return os.environ['GIVEN'][-2:]", ["na", "nb", "nc"]),
        ("", "x == 'a' and put(); return subprocess.getoutput('echo $SHOP')", ["a", "", ""]),
        ("import shop_client", "shop_client.prepare(); os.environ.pop('SHOP', 0)", [None] * 3),
        ("from unittest.mock import patch", PATCHED, list("abc")),
        ("", ZONE, ["UTC"] * 3),
        ("", "import shop_library; return get()", ["library"] * 3),
        ("", "import shop_library; old = get(); put(); return old", ["library"] * 3),
        ("load = functools.cache(lambda: 1)", "load(); return get() or put(x)", [None] * 3),
        ("F = open('lines')", "return F.read(2)", ["x\n"] * 3),
        ("F = open('lines'); F.readline()", "return next(F)", ["y\n"] * 3),
        ("F = open('lines', 'rb')", "return len(list(F))", [4] * 3),
        ("F = open('lines', 'rb'); ALL = {'f': [F]}", "return ALL['f'][0].read(1)", [b"x"] * 3),
        ("F = open('lines')", "F.seek(2); return F.read(1)", ["y"] * 3),
        (MAPPED, "return F.read(1)", [b"x"] * 3),
        ("with open('lines') as F: pass", "return x", list("abc")),
        ("F = open(OUTSIDE / 'log', 'w')", "F.write(x); return F.tell()", [1, 2, 3]),
        ("", "subprocess.run(['touch', 't']); os.remove('t')", [None] * 3),
        ("", OWN_FOLDER, [["a"]] * 3),
    ],
)  # fmt: skip
def test_nothing_passes_between_elements_and_nothing_is_said(run, top, body, results):
    assert run(top, body) == (results, [], "")


METHOD = "class Shop:\n @staticmethod\n @functools.lru_cache\n def load(): put()"
PROPERTY = "class Shop:\n load = functools.cached_property(lambda self: put())\nS = Shop()"
LOCAL = "hasattr(L, 'a') or (put(), setattr(L, 'a', 1)); return get()"
ON_DISK = "F = sqlite3.connect(OUTSIDE / 'db'); F.execute('create table t(a)')"
IN_MEMORY = "F = sqlite3.connect(':memory:'); F.execute('create table t(a)')"
INSERT = "F.execute('insert into t values (1)')"
WRAPPED = "G = open('lines', 'rb'); F = io.TextIOWrapper(G)"
NAMED = "F = tempfile.NamedTemporaryFile('w+', dir=OUTSIDE)"
ARCHIVE = """
import tarfile
Path('large').write_bytes(DATA := os.urandom(200_000))
with tarfile.open('all.tgz', 'w:gz') as made: [made.add('large', name) for name in 'abc']
F = open('all.tgz', 'rb'); G = tarfile.open(fileobj=F); G.getmembers()
"""
LARGE = "F.execute('insert into t values (zeroblob(20000000))')"
SCRATCH_TABLE = "F.executescript('create temp table s(a); drop table s')"
VIEW = f"{ON_DISK}; F.execute('create temp view v as select * from t')"
FOLDER = (
    "@functools.cache\ndef folder():\n"
    " (made := Path(tempfile.mkdtemp(dir=OUTSIDE))).joinpath('model').write_text('a'); return made"
)


@pytest.mark.parametrize(
    ("top", "body", "shared"),
    [
        ("load = functools.cache(lambda: put())", "load(); return get()", "SHOP, which"),
        (METHOD, "Shop.load(); return get()", "SHOP, which"),
        (PROPERTY, "S.load; return get()", "batched.S, SHOP, which"),
        ("MODEL = None", "MODEL = MODEL or put() or 1; return get()", "batched.MODEL, SHOP"),
        ("L = threading.local()", LOCAL, "batched.L, SHOP"),
        ("", "import shop_setup; shop_setup.prepare(); return get()", "SHOP, which"),
        ("import shop_client", "shop_client.prepare(); return get()", "SHOP, which"),
        ("import shop_client", "shop_client.connect(); return get()", "SHOP, which"),
        (ARCHIVE, "return G.extractfile(x).read() == DATA and 'a'", "file in batched.F"),
        (IN_MEMORY, f"{INSERT}; F.rollback(); return 'a'", "file in batched.F"),
        (NAMED, "F.seek(0); F.write(x * ord(x)); return 'a'", "file in batched.F"),
        (NAMED, "F.seek(0); F.write('a' * (200 - ord(x))); return 'a'", "file in batched.F"),
        ("F = open(OUTSIDE / 'log', 'a+')", "F.write(x); return 'a'", "file in batched.F"),
        ("F = sqlite3.connect(':memory:')", f"{SCRATCH_TABLE}; return 'a'", "file in batched.F"),
        (VIEW, f"{INSERT}; F.commit(); return 'a'", "file in batched.F"),
        (IN_MEMORY, "return F.execute(\"select 'a'\").fetchone()[0]", "file in batched.F"),
        (ON_DISK, f"{INSERT}; F.commit(); return 'a'", "file in batched.F"),
        (WRAPPED, "F.seek(0); return len(F.read()) == 10 and 'a'", "batched.F, batched.G"),
        ("F = open('lines'); next(F)", "return 'a'", "file in batched.F"),
        ("F = open('lines', 'r+')", "return 'a'", "file in batched.F"),
        ("", "subprocess.run(['touch', x]); return 'a'", "a program could see"),
        ("", "os.system(f'test -e done || touch done'); return 'a'", "a program could see"),
        (FOLDER, "return (folder() / 'model').read_text()", ""),
    ],
)  # fmt: skip
def test_the_log_names_what_correct_code_may_share(run, top, body, shared):
    results, warnings, log = run(top, body)
    assert (results, warnings) == (["a"] * 3, [])
    assert shared in log
    assert bool(log) == bool(shared)


@pytest.mark.parametrize(
    ("top", "body", "text"),
    [
        ("load = functools.cache(lambda x: put(x))", "load(x)", "variable SHOP"),
        ("import shop_client", "x == 'b' and shop_client.prepare()", "variable SHOP"),
        (f"{IN_MEMORY}; {LARGE}; F.commit()", f"{INSERT}; F.commit()", "global batched.F"),
        (IN_MEMORY, f"{INSERT}; F.commit()", "global batched.F"),
        (f"{IN_MEMORY}; F.row_factory = lambda *row: 1", f"{INSERT}; F.commit()", "batched.F"),
        (f"{IN_MEMORY}; F.text_factory = bytes", f"{INSERT}; F.commit()", "batched.F"),
        (NAMED, "F.write(x); F.seek(0); F.read()", "in the file batched.F"),
        (
            "F = tempfile.TemporaryFile(dir=OUTSIDE)",
            "x == 'b' or F.write(b'a')",
            "the file batched.F",
        ),
        ("F = open('lines', 'r+')", "F.readline()", "in the file batched.F"),
        (ON_DISK, INSERT, "global batched.F"),
        (ON_DISK, "F.execute(f'create temp table {x}(a)')", "global batched.F"),
        (FOLDER, "(folder() / x).touch(); os.listdir(folder())", "listed a folder"),
        (FOLDER, "os.system(f'echo a >> {folder()}/t; cat {folder()}/t >/dev/null')", "read t"),
    ],
)
def test_a_change_that_cannot_be_undone_gets_a_warning(run, top, body, text):
    _, (warning,), log = run(top, body)
    assert text in warning
    assert not log


def test_a_variable_stays_with_the_flag_that_keeps_it_from_being_set_again(run):
    results, (warning,), _ = run("MODEL = False", "MODEL = MODEL or put() or True; return get()")
    assert results == ["a"] * 3
    assert "global batched.MODEL" in warning


@pytest.mark.parametrize("top", ["MODEL = None", "MODEL = 0"])
def test_a_single_element_shares_nothing(run, top):
    assert run(top, "MODEL = 1", items="a") == ([None], [], "")
