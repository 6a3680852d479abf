"""A task fails if it writes a file that a later one would silently miss, and for no other file."""

import pytest

from grampus.domain.values.later_use import encode_uses
from grampus.tasks.changes.checks import Checks
from grampus.tasks.failure import TaskFailure
from grampus.tasks.spec import Spec
from tests.support.differential.running import imported

PROGRAM = """
import glob, os, shutil, sqlite3
from contextlib import closing
from glob import iglob
from pathlib import Path
from grampus import task, workflow

OUT, HERE, CONFIG = Path("out"), Path(__file__).parent, {{"folder": "out"}}
SHARED = HERE.parent / "shared"
CONNECTION = sqlite3.connect("top.db", isolation_level=None)
CONNECTION.execute("create table t (n)")

def write(name):
    Path(name).parent.mkdir(parents=True, exist_ok=True)
    Path(name).write_text("1")
def execute(name, sql):
    with closing(sqlite3.connect(name)) as connection: connection.execute(sql)
write("out/old.csv")

@task({options})
def first(): {first}
@task({later_options})
def second(given): {second}
@workflow
def flow(): second(first())
"""
CSV, LISTS = "write('out/a.csv')", "glob.glob('out/*.csv')"
TABLE = "execute('w.db', 'create table t (n)')"


@pytest.fixture
def refusal(tmp_path, monkeypatch):
    (folder := tmp_path / "own").mkdir()
    monkeypatch.chdir(folder)

    def run(first, second, options="", later_options="", is_cached=False, **fields):
        path = folder / "program.py"
        path.write_text(PROGRAM.format(**locals()))
        with imported(path) as module:
            workflow = module.flow.trace().workflow
            uses = encode_uses(workflow.later_uses.get("first", ()))
            assert b"password" not in uses
            spec = Spec(
                run="r", workflow="flow", version=1, task=workflow.tasks[0], attempt=1,
                fencing_token=1, params={}, tick=0, tz="UTC", bundle=str(folder), inputs={},
                **fields,
            )  # fmt: skip
            try:
                Checks(uses, print, is_cached, spec=spec).call(module.first.__wrapped__, (), {}, id)
            except TaskFailure as error:
                return str(error)
            finally:
                module.CONNECTION.close()
        return ""

    return run


@pytest.mark.parametrize(
    ("first", "second", "name"),
    [
        (CSV, LISTS, "out/a.csv"),
        (CSV, "iglob(f'{OUT}/*.csv')", "out/a.csv"),
        (CSV, "glob.glob(CONFIG['folder'] + '/a*')", "out/a.csv"),
        (CSV, "os.listdir(os.path.join(HERE, 'out'))", "out/a.csv"),
        (CSV, "OUT.iterdir()", "out/a.csv"),
        (CSV, "(HERE / 'out').glob('*.csv')", "out/a.csv"),
        (CSV, "Path().rglob('*.csv')", "out/a.csv"),
        ("write('out/day/a.csv')", "os.walk(OUT)", "out/day"),
        (TABLE, "sqlite3.connect('w.db')", "w.db"),
        ("CONNECTION.execute('insert into t values (1)')", "CONNECTION.cursor()", "top.db"),
    ],
)
def test_a_file_that_a_later_task_would_miss(refusal, first, second, name):
    assert f"it wrote {name}, but `second` looks for it" in refusal(first, second)


@pytest.mark.parametrize(
    ("first", "second"),
    [
        ("write('out/plot.png'); write('run.log')", LISTS),
        ("write('out/old.csv')", LISTS),
        ("write('out/__pycache__/a.pyc')", "os.listdir('out')"),
        (f"{CSV}; os.remove('out/a.csv')", LISTS),
        ("write('run.log')", "os.listdir('.'), os.listdir(), HERE.glob('*')"),
        (CSV, f"{CSV}; open('out/a.csv')"),
        ("write('a.csv')", "given.glob('*.csv'), glob.glob(f'{given}/*.csv')"),
        ("write('a.csv')", "glob.glob('*.csv', root_dir=given)"),
        (CSV, f"os.chdir(given); {LISTS}"),
        (CSV, f"shutil.rmtree('out'); {LISTS}"),
        ("write(SHARED / 'a.csv')", "SHARED.glob('*.csv')"),
        ("execute('w.db', 'select 1')", "sqlite3.connect('w.db')"),
        ("CONNECTION.execute('select * from t')", "CONNECTION.cursor()"),
        (TABLE, "sqlite3.connect('other.db'), glob.glob('ftp://a:password@b/*')"),
    ],
)
def test_a_file_that_nobody_misses(refusal, first, second):
    assert not refusal(first, second)


@pytest.mark.parametrize(
    "given",
    [
        {"options": "scratch=['out']"},
        {"options": "cwd='/shared'"},
        {"later_options": "cwd='/shared'"},
        {"writes": {"rows": "out"}},
        {"files_are_read": True},
        {"is_cached": True},
    ],
    ids=str,
)
def test_a_file_that_the_options_account_for(refusal, given):
    assert not refusal(CSV, LISTS, **given)
