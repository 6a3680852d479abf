"""Modules whose import depends on time, chance or the process, and modules whose import does
not.
"""

from __future__ import annotations

import importlib
import itertools
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

from grampus.worker.warm_pool.import_watch import ImportWatch
from grampus.worker.warm_pool.torch_generator import gives_random_seed

numbers = itertools.count()


def asked(folder: Path, source: str, monkeypatch: pytest.MonkeyPatch) -> str:
    name = f"watched_{next(numbers)}"
    (folder / f"{name}.py").write_text(source)
    monkeypatch.syspath_prepend(folder)
    with ImportWatch(name, str(folder)) as watch:
        importlib.import_module(name)
    del sys.modules[name]
    return watch.volatile_call.partition(" in ")[0]


@pytest.mark.parametrize(
    ("source", "what"),
    [
        ("import os; PATH = f'/tmp/part-{os.getpid()}.csv'", "getpid"),
        ("from os import getpid\ndef path(): return getpid()\nPATH = path()", "getpid"),
        ("import datetime; TODAY = datetime.date.today()", "today"),
        ("from datetime import datetime, timezone; NOW = datetime.now(timezone.utc)", "now"),
        ("import time; DAY = time.strftime('%Y-%m-%d')", "strftime"),
        ("import uuid; RUN = uuid.uuid4()", "urandom"),
        ("import sqlite3; sqlite3.connect(':memory:').close()", "SQLite"),
        ("import os; RUN = os.environ.get('GRAMPUS_RUN', 'dev')", "GRAMPUS_RUN"),
        ("import os; DAY = os.getenv('GRAMPUS_TICK_DATE')", "GRAMPUS_TICK_DATE"),
        ("import os; HERE = 'GRAMPUS_TASK' in os.environ", "GRAMPUS_TASK"),
        ("import tempfile; FOLDER = tempfile.gettempdir() and tempfile.mktemp()", "getpid"),
        ("import random; SALT = random.randint(1, 9)", "getrandbits"),
        ("import random; random.seed(42)", "random.seed"),
        ("import random; CHANCE = random.Random()", "random.seed"),
    ],
)
def test_finds_volatile_calls(
    tmp_path: Path, source: str, what: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert asked(tmp_path, source, monkeypatch) == what


@pytest.mark.parametrize(
    ("source", "what"),
    [
        ("import pandas as pd; TODAY = pd.Timestamp.today().normalize()", "today"),
        ("import pandas as pd\ndef now(): return pd.Timestamp('now')\nNOW = now()", "now"),
        ("import numpy as np; DAY = np.datetime64('today')", "today"),
        ("import numpy as np; np.random.seed(42)", "numpy.random"),
        ("import numpy as np; NOISE = np.random.random()", "numpy.random"),
        ("import numpy as np; DAYS = np.random.default_rng(5).random(3)", ""),
        ("import pandas as pd\ndef today(): return pd.Timestamp.today()", ""),
        ("import pandas as pd; FIRST = pd.Timestamp('2026-01-01')", ""),
    ],
)
def test_finds_volatile_calls_of_compiled_code(
    tmp_path: Path, source: str, what: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    pytest.importorskip("pandas")
    assert asked(tmp_path, source, monkeypatch) == what


@pytest.mark.parametrize(
    "source",
    [
        "import os, time\ndef task(): return os.getpid(), time.time()",
        "import os; HOME = os.environ['HOME'], os.getenv('MODE'), dict(os.environ)",
        "import random; CHANCE = random.Random(7); DRAWN = CHANCE.random()",
        "import logging; logging.getLogger('watched').error('imported')",
        "from grampus import task, workflow\n@task\ndef a(): pass\n@workflow\ndef b(): a()",
    ],
)
def test_accepts_imports_without_volatile_calls(
    tmp_path: Path, source: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert asked(tmp_path, source, monkeypatch) == ""


def test_ignores_libraries_but_not_modules_of_the_bundle(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    library, bundle = tmp_path / "library", tmp_path / "bundle"
    library.mkdir()
    bundle.mkdir()
    (library / "watched_library.py").write_text("import os; PID = os.getpid()")
    (bundle / "watched_part.py").write_text("import os; PID = os.getpid()")
    monkeypatch.syspath_prepend(library)
    assert asked(bundle, "import watched_library", monkeypatch) == ""
    assert asked(bundle, "import watched_part", monkeypatch) == "getpid"
    assert sys.getprofile() is None


def test_random_seeds_of_any_pytorch_generator_are_volatile(monkeypatch):
    class Generator:
        def seed(self): ...
        def initial_seed(self): ...
        def manual_seed(self, seed): ...

    own = Generator()
    assert not gives_random_seed(own.seed)
    monkeypatch.setitem(sys.modules, "torch", SimpleNamespace(default_generator=Generator()))
    calls = (own.seed, own.initial_seed, own.manual_seed, len)
    assert [gives_random_seed(call) for call in calls] == [True, True, False, False]
