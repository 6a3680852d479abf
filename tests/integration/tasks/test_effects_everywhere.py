"""One list of effects, tested against everything that judges code outside tasks."""

import importlib
import itertools
import random
import socket
import sqlite3
import sys
from contextlib import closing
from types import ModuleType, SimpleNamespace

import pytest

from grampus import InvalidInput
from grampus.sdk.loading.load import load
from grampus.tasks.dynamic.effects import ReplayEffects
from grampus.tasks.effects import compiled_calls
from grampus.worker.cache.file_contents import FileContents, NotCacheable
from grampus.worker.warm_pool.import_watch import ImportWatch
from tests.integration.tasks.test_cache_watcher import Task

#: Each expression, and who objects to it:
#:   g  a graph's function, or its helper
#:   c  a constant that a graph uses
#:   e  the same, if the module was imported before the watcher started
#:   f  forks, which don't share the module, or notice when the file changes
#:   r  a dynamic run, which keeps its process
#:   k  the cache, which keeps nothing, or notices when the file changes. It reuses random samples,
#:      durations and facts about the machine on purpose
EFFECTS = {
    "time.time()": "gcefrk",
    "time.strftime('%F')": "gcefrk",
    "now()": "gcefrk",
    "datetime.date.today()": "gcefrk",
    "datetime.datetime.now(datetime.UTC)": "gcefrk",
    "email.utils.formatdate()": "gcefrk",
    "dateutil.parser.parse('06:00')": "gcefrk",
    "time.perf_counter()": "gcefr",
    "random.random()": "gcefr",
    "random.choice('abc')": "gcefr",
    "random.Random().random()": "gcefr",
    "secrets.token_hex(4)": "gcefr",
    "os.urandom(4)": "gcefr",
    "uuid.uuid4()": "gcefr",
    "os.getpid()": "gcefr",
    "socket.gethostname()": "gcer",
    "os.cpu_count()": "gcer",
    "shutil.disk_usage(DATA).free": "gcefr",
    "subprocess.check_output(['date', '+%s%N'])": "gcefrk",
    "os.system('date')": "gcefrk",
    "(DATA / 'a').read_text()": "gcefrk",
    "pathlib.Path('link').read_text()": "gcefrk",
    "os.listdir(DATA)": "gcefrk",
    "glob.glob(f'{DATA}/*')": "gcefrk",
    "(DATA / 'new').exists()": "gcefrk",
    "sqlite3.connect(DATA / 'shop.db').close()": "gcefrk",
    "socket.create_connection(ADDRESS).close()": "gcefrk",
    "(DATA / 'out').write_text('')": "gfrk",
    "(DATA / 'v1').mkdir(exist_ok=True)": "r",
    "time.sleep(0)": "gr",
    "os.environ.get('STAGE')": "r",
    "os.environ.get('GRAMPUS_RUN')": "fr",
    "random.seed(1)": "f",
    "(random.seed(1), random.choice('abc'))": "fr",
    "sqlite3.connect('shop.db').close()": "fr",
    "(DATA / 'v1').resolve()": "r",
    "pathlib.Path(__file__).resolve().with_name('a').read_text()": "",
    "sorted(glob.glob('v1/*'))": "",
    "random.Random(1).choice('abc')": "",
    "time.gmtime(0)": "",
    "datetime.datetime.strptime('2026', '%Y')": "",
    "dateutil.parser.parse('2026-01-02')": "",
    "zoneinfo.ZoneInfo.no_cache('Europe/Rome')": "",
    "logging.getLogger('flow').error('loaded')": "",
    "uuid.uuid5(uuid.NAMESPACE_DNS, 'a')": "",
}
#: Importing these under the cache's tracer would take seconds.
FRAMES = {
    "pandas.Timestamp.now()": "gcefr",
    "pandas.Timestamp('today')": "gcefr",
    "pandas.read_csv(DATA / 'a')": "gcefr",
    "pandas.Series([1, 2]).sample()": "gcfr",
    "numpy.datetime64('now')": "gcefr",
    "numpy.random.rand()": "gcefr",
    "numpy.random.default_rng().random()": "gcefr",
    "sklearn.utils.shuffle([1, 2, 3])": "gcfr",
    "(numpy.random.seed(1), numpy.random.rand())": "fr",
    "numpy.random.default_rng(seed=1).random()": "",
    "sklearn.utils.shuffle([1, 2, 3], random_state=1)": "",
    "numpy.random.RandomState(1).rand()": "",
    "numpy.random.RandomState().rand()": "gcefr",
    "pandas.read_csv('a')": "",
    "pandas.date_range('2026-01-01', periods=3)": "",
    "pandas.to_datetime(['2026-01-01'])": "",
    "pandas.Timestamp('Jan 5 2026')": "",
    "pandas.period_range('2026-01', '2026-03', freq='M')": "",
}
#: A dynamic run has to see these imported, as in `test_tasks_dynamic_effects.py`.
COMPILED = {
    "pyarrow.csv.read_csv(DATA / 'a')": "gcef",
    "apsw.Connection(f'{DATA}/shop.db').close()": "gcef",
    "apsw.randomness(4)": "gcef",
    "pyarrow.csv.read_csv('a')": "",
    "pyarrow.array([str(DATA)])": "",
}
MODULES = """time datetime email.utils dateutil.parser random secrets os uuid socket shutil glob
subprocess sqlite3 zoneinfo logging pandas numpy sklearn.utils pyarrow pyarrow.csv apsw""".split()
DECLARATIONS = "from grampus import task, workflow\n@task\ndef use(value): ...\n"
numbers = itertools.count()


@pytest.fixture
def ground(tmp_path, monkeypatch):
    task, data, name = Task(tmp_path), tmp_path / "data", f"effects_{next(numbers)}"
    (task.project / "link").symlink_to(data / "a")
    for folder in (data, task.project):
        with closing(sqlite3.connect(folder / "shop.db")) as db:
            db.execute("PRAGMA user_version = 1")
    monkeypatch.chdir(task.project)
    monkeypatch.syspath_prepend(task.project)
    monkeypatch.setattr(sys, "dont_write_bytecode", True)
    file = task.project / f"{name}.py"

    def write(source):
        """Returns the number of the line that ends with `# Here`."""
        modules = ", ".join(["pathlib", *(each for each in MODULES if f"{each}." in source)])
        head = f"import {modules}\nfrom time import time as now\nADDRESS = {server.getsockname()}\n"
        file.write_text(text := f"{head}DATA = pathlib.Path({str(data)!r})\n{source}\n")
        sys.modules.pop(name, None)
        importlib.invalidate_caches()
        return text.partition("# Here")[0].count("\n") + 1

    with socket.create_server(("127.0.0.1", 0)) as server:
        yield SimpleNamespace(task=task, name=name, file=file, write=write)
    sys.modules.pop(name, None)
    random.seed()


def is_refused(ground, source, is_imported=False):
    line = ground.write(DECLARATIONS + source)
    try:
        module = is_imported and importlib.import_module(ground.name)
        problems = module.flow.trace().problems if module else load(ground.file) and ()
    except InvalidInput as error:
        problems = [each for each in error.problems if "isn't sent" not in each.message]
    assert all("runs once" in each.message for each in problems)
    lines = [each.line for each in problems]
    assert lines in ([], [line])
    return bool(lines)


def cases(*tables):
    marks = {id(COMPILED): pytest.mark.serving}
    params = [
        pytest.param(*x, marks=marks.get(id(each), ())) for each in tables for x in each.items()
    ]
    # Each commit tries every place with a third of the effects, and the next place with others.
    in_turn = pytest.mark.rotates("code", "objecting", every=3)
    return lambda test: in_turn(pytest.mark.parametrize(("code", "objecting"), params)(test))


@cases(EFFECTS, FRAMES, COMPILED)
def test_graphs(ground, code, objecting):
    body = f"@workflow\ndef flow():\n use(str({code})) # Here"
    helper = f"def fetch():\n return str({code}) # Here\n@workflow\ndef flow():\n use(fetch())"
    for source, is_imported in itertools.product([body, helper], [False, True]):
        assert is_refused(ground, source, is_imported) == ("g" in objecting), (source, is_imported)


@cases(EFFECTS, FRAMES, COMPILED)
def test_constants(ground, code, objecting):
    source = f"VALUE = str({code}) # Here\n@workflow\ndef flow():\n use(VALUE)"
    assert is_refused(ground, source) == ("c" in objecting)
    assert is_refused(ground, source, is_imported=True) == ("e" in objecting)
    in_task = f"VALUE = {code}\n@task\ndef show(): print(VALUE)\n@workflow\ndef flow(): show()"
    assert not is_refused(ground, in_task)


@pytest.mark.parametrize(
    "source",
    [
        "import sqlalchemy as sa\n"
        "with sa.create_engine('sqlite://').connect() as db: A = db.scalar(sa.select(1)) # Here",
        "import configparser\n(DATA / 'a').write_text('[a]')\nini = configparser.ConfigParser()\n"
        "ini.read(DATA / 'a') # Here\nA = ini.sections()",
    ],
)
@pytest.mark.parametrize("is_imported", [False, True])
def test_constants_from_methods(ground, source, is_imported):
    assert is_refused(ground, f"{source}\n@workflow\ndef flow(): use(A)", is_imported)


@cases(EFFECTS, FRAMES, COMPILED)
def test_at_publish(ground, code, objecting):
    block = f"with at_publish(): value = str({code})"
    flow = f"def fetch():\n {block}\n return value\nA = fetch()\n@workflow\ndef flow(): use([A, fetch(), value])"  # noqa: E501
    for is_imported in (False, True):
        assert not is_refused(
            ground, f"from grampus import at_publish\n{block}\n{flow}", is_imported
        )


@cases(EFFECTS, FRAMES, COMPILED)
def test_forks(ground, code, objecting):
    ground.write(f"VALUE = {code}")
    watch = ImportWatch(ground.name, str(ground.task.project))
    with watch.watching():
        module = importlib.import_module(ground.name)
    assert bool(watch.effect or watch.files_read) == ("f" in objecting), watch.effect
    assert type(module.now) is type(len)


def test_only_a_query_that_draws_numbers_is_random(monkeypatch):
    monkeypatch.setitem(sys.modules, "driver", SimpleNamespace(paramstyle="qmark"))
    monkeypatch.setattr(compiled_calls, "effect_of_reading", lambda *_: None)
    for query, kinds in (("select 1", []), ("select random()", ["RANDOM"])):
        calls = compiled_calls.CompiledCalls(None)
        assert [x.kind.name for x in calls._effects_of_opening("driver", "sql", [query])] == kinds


def test_forks_dont_share_the_seed_of_a_duckdb_connection(ground, monkeypatch):
    library = ModuleType("duckdb")
    exec("def connect(): ...", vars(library))
    monkeypatch.setitem(sys.modules, "duckdb", library)
    source = "import duckdb, sys\nsys.audit('import', 'duckdb', 'duckdb.so')\nDB = duckdb.connect()"
    ground.write(source)
    watch = ImportWatch(ground.name, str(ground.task.project))
    with watch.watching():
        importlib.import_module(ground.name)
    assert "DuckDB connection" in str(watch.effect)
    assert not is_refused(ground, f"{source}\n@workflow\ndef flow(): use(str(DB))")


@cases(EFFECTS, FRAMES)
def test_dynamic_runs(ground, code, objecting):
    ground.write(f"def flow():\n return {code}")
    effects = ReplayEffects()
    effects.watch(ground.name, str(ground.task.project))
    try:
        importlib.import_module(ground.name).flow()
        first = effects.first()
    finally:
        effects.stop()
    assert bool(first) == ("r" in objecting), first


@pytest.fixture(scope="module")
def contents(tmp_path_factory):
    """Hashes Python and its libraries once for all tasks, as a worker does."""
    return FileContents(str(tmp_path_factory.mktemp("node") / "worker"))


@cases(EFFECTS)
def test_the_cache(ground, contents, code, objecting):
    ground.write(f"VALUE = {code}")
    task = ground.task
    task.contents = contents
    options = "-I" if "dateutil" in code else "-IS"
    assert task.run(f"{sys.executable} {options} -B {ground.file.name}").returncode == 0
    try:
        record = task.record()
    except NotCacheable as error:
        reason = str(error)
    else:
        task.edit("cd $D; echo 2 >a; touch new; echo >>shop.db")
        reason = task.change(record)
    assert bool(reason) == ("k" in objecting), reason
