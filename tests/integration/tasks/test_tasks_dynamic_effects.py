"""What a replay could change or repeat is noticed, and nothing else is."""

import json
import subprocess
import sys

import pytest

#: The watcher has to see compiled libraries being imported, so it gets a process of its own.
PROGRAM = """
import json, os, sys
from grampus.tasks.effects.own_files import OwnFiles
from grampus.tasks.effects.policy import REPLAY
from grampus.tasks.effects.watcher import Watcher

sys.modules["zstandard"] = None  # Where it is installed, pandas calls it before opening a file.
found, names = {}, {"__name__": "flow", "__file__": os.path.abspath("flow.py")}
report = lambda effect: found.setdefault(line, f"it {effect}")
with Watcher(OwnFiles("flow", [os.getcwd()]), REPLAY, report) as watcher:
    for line in json.load(sys.stdin):
        watcher._ran, watcher._searched = {}, 0
        exec(compile(line, names["__file__"], "exec"), names)
        watcher.catch_up()
        found.setdefault(line, "")
print(json.dumps(found))
"""
STANDARD = {
    "import asyncio, logging, os, pickle, random, socket, sqlite3, subprocess, time, uuid": "",
    "from datetime import *; from pathlib import Path; import time, warnings, zoneinfo": "",
    "print(1); logging.warning('a', stack_info=True); warnings.warn('b')": "",
    "asyncio.run(asyncio.wait_for(asyncio.sleep(0), 99))": "",
    "Path(__file__).resolve().with_name('settings').read_text()": "",
    "time.gmtime(0); random.Random(1).random(); zoneinfo.ZoneInfo('Europe/Rome')": "",
    "date(2026, 1, 1).strftime('%F'); datetime.strptime('2026', '%Y')": "",
    "assert pickle.loads(pickle.dumps(time.time)) is time.time and os.stat in os.supports_fd": "",
    "time.time()": "read a clock at flow.py:1",
    "time.perf_counter()": "clock",
    "time.strftime('%F')": "clock",
    "list(map(datetime.now, [UTC]))": "clock",
    "date.today()": "clock",
    "import grampus; grampus.now()": "clock",
    "time.sleep(0)": "sleep",
    "random.random()": "randomness",
    "random.choice('ab')": "randomness",
    "random.Random()": "randomness",
    "uuid.uuid4()": "randomness",
    "os.getpid()": "differs",
    "os.cpu_count()": "differs",
    "import platform; platform.uname()": "differs",
    "platform.node()": "differs",
    "os.times()": "clock",
    "os.environ.setdefault('THREADS', '1'); os.environ['STAGE'] = 'test'": "",
    "import shutil; shutil.get_terminal_size()": "",
    "os.getenv('UNSET')": "read the environment variable UNSET at flow.py:1",
    "'UNSET' in os.environ": "variable UNSET",
    "os.environb[b'STAGE']": "variable STAGE",
    "os.path.expandvars('$STAGE')": "variable STAGE",
    "sorted(os.environ)": "environment variables",
    "Path('../other').exists()": "looked at",
    "os.listdir('..')": "it read /",
    "Path('out').write_text('')": "file",
    "logging.FileHandler('log')": "file",
    "sqlite3.connect(':memory:')": "database",
    "subprocess.run('true')": "it ",
    "socket.socket().bind(('127.0.0.1', 0))": "network",
}
FRAMES = {
    "import numpy as np, pandas as pd": "",
    "frame = pd.DataFrame({'a': ['x'], 'b': 1}); print(frame.groupby('a').sum())": "",
    "np.random.default_rng(0).random()": "",
    "np.random.default_rng()": "randomness",
    "pd.Timestamp.now()": "clock",
    "np.datetime64('now')": "clock",
    "np.array('today', 'datetime64[D]')": "clock",
    "frame.to_csv('out')": "file",
    "import pyarrow.fs; pyarrow.table({'a': [1]}).to_pandas()": "",
    "pyarrow.fs.LocalFileSystem().get_file_info('/')": "LocalFileSystem() of pyarrow",
    "import apsw": "",
    "apsw.memory_used()": "compiled library apsw",
    "def query(db: apsw.Connection): raise apsw.Error(apsw.Connection(''))": "",
    # Python reports no calls of compiled classes, nor of Cython's and nanobind's functions.
    "db = apsw.Connection(':memory:')": "compiled library apsw at flow.py:1",
    "db.execute('SELECT random()')": "compiled library apsw",
    "def connect():\n import apsw as a\n global db; db = a.Connection('')\nconnect()": "apsw",
    "np.random.rand()": "randomness at flow.py:1",
}


@pytest.mark.parametrize(
    "cases", [STANDARD, pytest.param(FRAMES, marks=pytest.mark.serving)], ids=["standard", "frames"]
)
def test_effects(cases, tmp_path, monkeypatch):
    monkeypatch.setenv("COLUMNS", "80")
    (tmp_path / "settings").touch()
    printed = subprocess.check_output(
        [sys.executable, "-c", PROGRAM], input=json.dumps(list(cases)), cwd=tmp_path, text=True
    )
    found = json.loads(printed.splitlines()[-1])
    for line, expected in cases.items():
        assert expected in found[line] if expected else not found[line], (line, found[line])
