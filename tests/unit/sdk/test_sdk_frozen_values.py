"""Which code of a module a graph depends on, and what publishing does about its effects."""

import datetime
import importlib
import os
import pickle
import random
import sys
import threading
import time
from importlib.machinery import SourceFileLoader

import pytest

from grampus import InvalidInput
from grampus.sdk.loading.load import load
from grampus.tasks.effects.kinds import Kind
from grampus.tasks.effects.own_files import OwnFiles
from grampus.tasks.effects.policy import GRAPH, POLICY
from grampus.tasks.effects.watcher import Watcher

HEAD = """import functools, logging, os, random, time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from grampus import at_publish, shell, task, workflow
OUT = Path(__file__).parents[1] / "outside"
@task
def use(value): ...
"""
FLOW = "\n@workflow\ndef flow(): use(A)"


@pytest.fixture
def publish(tmp_path):
    (project := tmp_path / "project").mkdir()
    (tmp_path / "outside").write_text("a b")
    (project / "settings.py").write_text("import time\nSTAMP = time.time()\nSIZE = 3\n")

    def publish(source):
        (project / "daily.py").write_text(HEAD + source + "\n")
        try:
            load(project / "daily.py")
        except InvalidInput as error:
            if not all("runs once" in each.message for each in error.problems):
                raise
            return sorted({(os.path.basename(x.file), x.line) for x in error.problems})
        return []

    return publish


@pytest.mark.parametrize(
    "source",
    [
        "B = time.time() #!\nA = B + 1" + FLOW,
        "A = time.time() #!\nA += 1" + FLOW,
        "with open(OUT) as file: #!\n A = file.read()" + FLOW,
        "A = 1\nif OUT.exists(): #!\n A = 2" + FLOW,
        "A = {}\nA['at'] = time.time() #!" + FLOW,
        "A = []\nA.append(time.time()) #!" + FLOW,
        "A = []\ndef fill(): A.append(time.time()) #!\nfill()" + FLOW,
        "def init():\n global A\n A = time.time() #!\ninit()" + FLOW,
        "B = time.time() #!\ndef get(): return B\nA = get()" + FLOW,
        "class Config:\n at = time.time() #!\nA = Config.at" + FLOW,
        "B = time.time() #!\ndef get(): return B\n@workflow\ndef flow(): use(get())",
        "B = time.time() #!\n@functools.cache\ndef get(): return B\n"
        "@workflow\ndef flow(): use(get())",
        "@task(env={'AT': time.ctime()}) #!\ndef step(): ...\n@workflow\ndef flow(): step()",
        "@workflow(dynamic=True)\ndef flow(at: float = time.time()): use(at) #!",
        "def make(x):\n @workflow(name=x)\n def flow(): use(x)\n return flow\n"
        "a, b = map(make, OUT.read_text().split()) #!",
        "def get(_): return OUT.read_text() #!\n@workflow\ndef flow():\n"
        " with ThreadPoolExecutor() as pool: texts = list(pool.map(get, [1]))\n use(texts)",
        "@workflow\ndef flow():\n with at_publish(): use(time.time())\n use(time.time()) #!",
        "def read(): return time.time() #!\n@functools.cache\ndef get(): return read()\nB = get()\n"
        "@workflow\ndef flow(): use(get())",
        "@workflow\ndef flow():\n"
        " with ThreadPoolExecutor() as pool: text = list(pool.map(Path.read_text, [OUT] * 9)) #!\n"
        " use(text)",
        "class C:\n at = time.time() #!\n pid = os.getpid()\n end = at + 1\nA = C.end" + FLOW,
        "class C:\n at = time.time() #!\n @classmethod\n def get(c): return 1\nA = C.get()" + FLOW,
        "C = {'at': time.time(), #!\n 'pid': os.getpid()}\nA = C['at']" + FLOW,
        "C = {'at': time.time(), 'size': 1} #!\nA = C['at']" + FLOW,
        "C = {'at': time.time(), #!\n 'size': 1}\nA = [C['size'], C]" + FLOW,
        "C = {'at': time.time(), #!\n 'size': 1}\nC = {'a': C['at']}\nA = C['a']" + FLOW,
        "def get(at=time.time()): return at #!\n@workflow\ndef flow(): use(get())",
        "@task\ndef step(at=time.time()): ...\n@workflow\ndef flow(): step()",
        "A = time.time()\n@task\ndef step(at=A): ...\n@workflow\ndef flow(): step()",
        "A = time.time()\n@workflow\ndef flow():\n with at_publish(): use(A)",
        "A = time.time() #!\n@workflow\ndef flow():\n def step(): use(A)\n step()",
        "A = []\ndef fill(items): items.append(time.time()) #!\nfill(A)" + FLOW,
        "A = [1, 2]\nrandom.shuffle(A) #!" + FLOW,
        "if OUT:\n B = time.time() #!\n C = time.time()\n A = B" + FLOW,
        "os.environ['AT'] = time.ctime() #!\nA = os.environ.pop('AT')" + FLOW,
        "os.environ['AT'] = time.ctime()\nA = os.getenv('HOME')\ndel os.environ['AT']" + FLOW,
        "A = time.time()\nA = 1" + FLOW,
        "B = 1\nA = B\nB = time.time()" + FLOW,
        "with open(OUT) as f: B = f.read()\nwith open(__file__) as f: A = len(f.read())" + FLOW,
        "A = time.time()\n@workflow\ndef flow(A: int = 1): use(A)",
        "OUT.touch()\nOUT.stat()\nA = str(OUT)" + FLOW,
        "A = time.time()\ndef show(): print(A)\nshow = task(show)\n@workflow\ndef flow(): show()",
        "log = logging.getLogger(time.ctime())\n@workflow\ndef flow(): log.info('a'); use(1)",
        "random.seed(1)\n@workflow\ndef flow(): use(random.random())",
        "@at_publish()\ndef get(): return time.time()\n@workflow\ndef flow(): use(get())",
        "def get(): return time.time()\n@workflow\ndef flow():\n with at_publish(): use(get())",
        "A = time.time()\n@workflow(dynamic=True)\ndef flow(): use(A)",
        "A = OUT.with_name('.env').exists()" + FLOW,
        "A = time.time() #!\n@workflow\ndef flow():\n use(1)\n print(f'since {A}')",
        "A = time.time() #!\n@workflow\ndef flow(): print(bool([use(A)]))",
        "@at_publish()\ndef log(): print(time.ctime())\n@workflow\ndef flow(): log(); use(1)",
    ],
)
def test_only_what_the_graph_depends_on_is_refused(publish, source):
    lines = enumerate((HEAD + source).splitlines(), 1)
    assert publish(source) == [("daily.py", number) for number, line in lines if "#!" in line]


@pytest.mark.parametrize(
    "body",
    [
        "a = time.time() #!\nlogging.getLogger().info('%s', a)",
        "with at_publish(): a = time.time()\nwith at_publish(): print(time.time() - a)",
        "logging.FileHandler(OUT.with_name('a.log')).close()",
        "OUT.with_name('logs').mkdir(exist_ok=True)",
        "print(OUT.write_text('a')) #!",
    ],
)
def test_logging_is_allowed_but_a_logged_time_needs_at_publish(publish, body):
    source = "@workflow\ndef flow():\n use(0)\n " + body.replace("\n", "\n ")
    lines = enumerate((HEAD + source).splitlines(), 1)
    assert publish(source) == [("daily.py", number) for number, line in lines if "#!" in line]


@pytest.mark.parametrize(
    "source",
    [
        "from settings import NAME as A" + FLOW,
        "from settings import *\nA = NAME" + FLOW,
        "import settings\nA = settings.NAME" + FLOW,
        "@workflow\ndef flow():\n from settings import NAME\n use(NAME)",
        "@workflow\ndef flow():\n import settings as s\n use(s.NAME)",
    ],
)
def test_constants_of_other_modules(publish, source):
    assert publish(source.replace("NAME", "STAMP")) == [("settings.py", 2)]
    assert publish(source.replace("NAME", "SIZE")) == []


@pytest.mark.parametrize(
    ("source", "problems"),
    [
        ("random.seed(1)\n@workflow\ndef flow(): use(random.random())", 0),
        ("random.seed()\n@workflow\ndef flow(): use(random.random())", 1),
        ("class C:\n def __init__(self): self.at = time.time()\nA = C().at" + FLOW, 1),
        ("class C:\n default = lambda: time.time()\nA = C.__name__" + FLOW, 0),
    ],
)
def test_a_module_that_was_imported_earlier(tmp_path, monkeypatch, source, problems):
    (tmp_path / "imported_earlier.py").write_text(HEAD + source)
    monkeypatch.syspath_prepend(tmp_path)
    try:
        assert len(importlib.import_module("imported_earlier").flow.trace().problems) == problems
    finally:
        del sys.modules["imported_earlier"]


def test_a_library_sees_the_file_that_calls_it(publish, caplog):
    """That is where `load_dotenv()` looks for its file."""
    publish("@workflow\ndef flow(): logging.getLogger('flow').error('here'); use(1)")
    assert [(each.filename, each.lineno) for each in caplog.records] == [("daily.py", 9)]


def test_a_progress_bar_may_give_its_lock_a_random_name(publish):
    library = "bar = eval('lambda: os.urandom(1)', {'__name__': 'tqdm.std', 'os': os})"
    assert not publish(f"{library}\n@workflow\ndef flow(): bar(); use(1)")


def test_a_refusal_names_the_line_and_the_cures(publish, tmp_path):
    publish("def fetch(): return OUT.read_text()\n@workflow\ndef flow(): use(fetch())")
    with pytest.raises(InvalidInput, match=r"daily.py:8: .*read .*outside.*@task.*at_publish"):
        load(tmp_path / "project/daily.py")


def test_a_checkout_without_a_project_file_owns_its_files(publish, tmp_path):
    (tmp_path / ".git").mkdir()
    assert not publish("A = OUT.read_text()" + FLOW)


def test_the_process_is_as_before_even_after_an_error(publish):
    owners = (
        time,
        os,
        random,
        random.Random,
        datetime.datetime,
        type(os.environ),
        SourceFileLoader,
    )

    def identities():
        return [{name: id(value) for name, value in vars(each).items()} for each in owners]

    publish("A = 1" + FLOW)
    before = identities()
    for source in ("1 / 0", "@workflow\ndef flow(): int('a')"):
        with pytest.raises(InvalidInput):
            publish(source)
    assert identities() == before
    assert sys.getprofile() is None


def test_older_threads_dont_count_and_stand_ins_stay_usable():
    found, started = [], threading.Event()
    other = threading.Thread(target=lambda: started.wait() and os.urandom(1))
    other.start()
    with Watcher(OwnFiles(__name__, []), GRAPH, found.append):
        started.set()
        other.join()
        kept = time.time, datetime.datetime.now
        time.time()
    for function in (*kept, *pickle.loads(pickle.dumps(kept))):
        assert function()
    assert [each.kind for each in found] == [Kind.CLOCK]


def test_each_kind_has_a_rule():
    assert POLICY.keys() == set(Kind)
