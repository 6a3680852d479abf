"""Modules whose import depends on time, chance or the process, and modules whose import does
not.
"""

from __future__ import annotations

import importlib
import itertools
import sys
from pathlib import Path

import pytest

from grampus.worker.warm_pool.import_watch import ImportWatch

numbers = itertools.count()


def asked(folder: Path, source: str, monkeypatch: pytest.MonkeyPatch) -> str:
    name = f"watched_{next(numbers)}"
    (folder / f"{name}.py").write_text(source)
    monkeypatch.syspath_prepend(folder)
    watch = ImportWatch(name, str(folder))
    with watch.watching():
        importlib.import_module(name)
    del sys.modules[name]
    return watch.effect.kind.name if watch.effect else ""


@pytest.mark.parametrize(
    ("source", "what"),
    [
        ("import os; PATH = f'/tmp/part-{os.getpid()}.csv'", "PROCESS"),
        ("from os import getpid\ndef path(): return getpid()\nPATH = path()", "PROCESS"),
        ("import datetime; TODAY = datetime.date.today()", "CLOCK"),
        ("from datetime import datetime, timezone; NOW = datetime.now(timezone.utc)", "CLOCK"),
        ("import time; DAY = time.strftime('%Y-%m-%d')", "CLOCK"),
        ("import uuid; RUN = uuid.uuid4()", "RANDOM"),
        ("import sqlite3; sqlite3.connect(':memory:').close()", "DATABASE"),
        ("import os; RUN = os.environ.get('GRAMPUS_RUN', 'dev')", "ATTEMPT_VARIABLE"),
        ("import os; DAY = os.getenv('GRAMPUS_TICK_DATE')", "ATTEMPT_VARIABLE"),
        ("import os; HERE = 'GRAMPUS_TASK' in os.environ", "ATTEMPT_VARIABLE"),
        ("import tempfile; FOLDER = tempfile.mktemp(dir='/tmp')", "PROCESS"),
        ("import tempfile; FOLDER = tempfile.gettempdir()", "TMPDIR"),
        ("import os; FOLDER = os.environ.get('TMPDIR')", "TMPDIR"),
        ("import random; SALT = random.randint(1, 9)", "RANDOM"),
        ("import random; random.seed(42)", "SEED"),
        ("import random; CHANCE = random.Random()", "RANDOM"),
    ],
)
def test_finds_volatile_calls(
    tmp_path: Path, source: str, what: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert asked(tmp_path, source, monkeypatch) == what


@pytest.mark.parametrize(
    ("source", "what"),
    [
        ("import pandas as pd; TODAY = pd.Timestamp.today().normalize()", "CLOCK"),
        ("import pandas as pd\ndef now(): return pd.Timestamp('now')\nNOW = now()", "CLOCK"),
        ("import numpy as np; DAY = np.datetime64('today')", "CLOCK"),
        ("import numpy as np; np.random.seed(42)", "SEED"),
        ("import numpy as np; NOISE = np.random.random()", "RANDOM"),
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
    assert asked(bundle, "import watched_part", monkeypatch) == "PROCESS"
    assert sys.getprofile() is None


FAKE_TORCH = """
import array, sys
sys.audit("import", "torch._C", "_C.so", None, None, None)
class Generator:
    value = draws = 0
    def seed(self): ...
    def initial_seed(self): return self.value
    def manual_seed(self, seed): self.value = seed
    def get_state(self): return array.array("i", [self.value, self.draws])
default_generator = Generator()
def rand(): default_generator.draws += 1
"""


@pytest.mark.parametrize(
    ("call", "what"),
    [
        ("Generator().seed()", "RANDOM"),
        ("Generator().initial_seed()", "RANDOM"),
        ("Generator().manual_seed(1)", ""),
        ("default_generator.manual_seed(1)", "SEEDED_DRAW"),
        ("rand()", "RANDOM"),
    ],
)
def test_random_seeds_of_any_pytorch_generator_are_volatile(tmp_path, monkeypatch, call, what):
    (tmp_path / "torch.py").write_text(FAKE_TORCH)
    (tmp_path / "bundle").mkdir()
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.delitem(sys.modules, "torch", raising=False)
    try:
        assert asked(tmp_path / "bundle", f"import torch; torch.{call}", monkeypatch) == what
    finally:
        del sys.modules["torch"]
