"""A fork saves at its end whatever a fresh Python process would save."""

import shutil
import subprocess
import sys
import zipfile
from pathlib import Path

import pytest

from tests.integration.warm_house import House, tell

NATIVE = """
#include <stdio.h>
#include <stdlib.h>
static char path[4096];
static void append(char *text) { FILE *f = fopen(path, "a"); if (f) { fputs(text, f); fclose(f); } }
static void handler(void) { append("handler "); }
__attribute__((constructor)) static void load(void) { atexit(handler); }
__attribute__((destructor)) static void unload(void) { append("destructor"); }
void remember(char *given) { snprintf(path, sizeof path, "%s", given); }
"""
#: An extension module that prints each step of its end. It declares the stable ABI itself, so it
#: needs no headers of Python.
EXTENSION = r"""
#include <stdio.h>
#include <stdlib.h>
int Py_IsInitialized(void), Py_AtExit(void (*)(void)), PyModule_AddObject(void *, char *, void *);
void *PyModuleDef_Init(void *), *PyCapsule_New(void *, char *, void (*)(void *));
static void say(char *step) { printf("%s:%d\n", step, Py_IsInitialized()); }
static void capsule(void *self) { say("capsule"); }
static void object(void *self) { puts("object"); }
static void module(void *self) { say("module"); }
static void python(void) { say("Py_AtExit"); }
static void handler(void) { say("atexit"); }
__attribute__((destructor)) static void unload(void) { say("destructor"); }
static void *make(void *self, void *none) { return PyCapsule_New("", NULL, object); }
static int load(void *self) {
    Py_AtExit(python);
    atexit(handler);
    return PyModule_AddObject(self, "cleanup", PyCapsule_New("", NULL, capsule));
}
static void *methods[8] = {"make", make, (void *)4}, *slots[4] = {(void *)2, load};
static void *definition[] = {(void *)1, [5] = "native", [8] = methods, slots, [12] = module};
void *PyInit_native(void) { return PyModuleDef_Init(definition); }
"""
LEFT_OPEN = """
import ctypes, json, sys, zipfile
def text(path):
    global file
    file = open(path, "w")
    file.write("saved")
    sys.exit(3)
def stream(path):
    libc = ctypes.CDLL(None)
    libc.fopen.restype = ctypes.c_void_p
    libc.fputs(b"saved", ctypes.c_void_p(libc.fopen(path.encode(), b"w")))
def archive(path):
    import colorsys
    colorsys.held = zipfile.ZipFile(path, "w")
    colorsys.held.writestr("a", "saved")
"""
BATCH = """
import json, pathlib
class Batch:
    path = None
    def __del__(self):
        if self.path:
            with open(self.path, "a") as file: json.dump(ROWS, file)
BATCH = Batch()
ROWS = []
def add(path):
    BATCH.path = path
    ROWS.append(1)
"""


async def run_warm(house: House, call: str, code: int = 0) -> Path:
    await house.warm_up()
    path = house.ground.folder / f"{call}.saved"
    ended, _ = await house.run(call, path=str(path))
    assert await house.is_warm(ended.n)
    assert (ended.exit, ended.stderr) == (code, 0)
    return path


def test_closes_what_an_attempt_leaves_open(tmp_path):
    async def story(house):
        assert (await run_warm(house, "text", 3)).read_text() == "saved"
        assert (await run_warm(house, "stream")).read_text() == "saved"
        with zipfile.ZipFile(await run_warm(house, "archive")) as archive:
            assert archive.read("a") == b"saved"

    tell(tmp_path, LEFT_OPEN, story)


def test_runs_a_destructor_once_with_its_globals(tmp_path):
    async def story(house):
        assert (await run_warm(house, "add")).read_text() == "[1]"

    tell(tmp_path, BATCH, story)


@pytest.mark.rotates("on_import")
@pytest.mark.skipif(not shutil.which("cc"), reason="needs a C compiler")
@pytest.mark.parametrize("on_import", ["load()", ""], ids=["import", "call"])
def test_runs_native_exit_handlers(tmp_path, on_import):
    library = tmp_path / "native.so"
    command = ["cc", "-shared", "-fPIC", "-xc", "-", "-o", library]
    subprocess.run(command, input=NATIVE, text=True, check=True)
    source = f"""
import ctypes
def load(): return ctypes.CDLL("{library}")
def save(path): load().remember(path.encode())
{on_import}
"""

    async def story(house):
        assert (await run_warm(house, "save")).read_text() == "handler destructor"

    tell(tmp_path, source, story)


@pytest.mark.skipif(not shutil.which("cc"), reason="needs a C compiler")
@pytest.mark.parametrize(
    ("place", "top", "holder", "preloaded"),
    [
        pytest.param("site/other", "", "os", None, id="imported in the task"),
        pytest.param("site/other", "import other", "os", ["json"], id="beside libraries"),
        pytest.param("site/other", "import other; GRAMPUS_WARM = True", "os", None, id="forced"),
        pytest.param("worker/bundle/own", "from own import native", "os", None, id="in the bundle"),
        pytest.param("site/sitecustomize", "", "mod", None, id="loaded with Python"),
        pytest.param("site/duckdb", "from duckdb import native", "mod", None, id="shared"),
        pytest.param("site/duckdb", "import duckdb", "mod", ["duckdb"], id="only libraries"),
    ],
)
def test_finalizes_a_compiled_module_like_python(tmp_path, place, top, holder, preloaded):
    package = tmp_path / place
    package.mkdir(parents=True)
    (package / "__init__.py").write_text("from . import native\ndef make(): return native.make()")
    command = ["cc", "-shared", "-fPIC", "-xc", "-", "-o", package / "native.so"]
    subprocess.run(command, input=EXTENSION, text=True, check=True)
    source = f"""
{top}
def use():
    import {holder}, {package.name}
    {holder}.held = {package.name}.make()
"""

    def run_fresh(house):
        script = [sys.executable, "-Bc", "import mod; mod.use()"]
        return subprocess.check_output(script, cwd=house.bundle, env=house.env, text=True).split()

    async def story(house):
        house.env["PYTHONPATH"] = str(tmp_path / "site")
        fresh = run_fresh(house)
        assert len(fresh) == 6
        if preloaded:
            house.preload(preloaded)
        await house.warm_up()
        ended, _ = await house.run("use")
        assert await house.is_warm(ended.n)
        assert (ended.exit, ended.stderr) == (0, 0)
        fork = house.ground.file(ended.n, "out").read_text().split()
        # Python promises no order among objects.
        assert (sorted(fork[:3]), fork[3:]) == (sorted(fresh[:3]), fresh[3:])

    tell(tmp_path, source, story)


def test_a_daemon_thread_keeps_its_globals(tmp_path):
    source = """
import threading, time, weakref
class Slow: pass
def beat():
    while STATE["on"]: time.sleep(0.001)
def start(path):
    global SLOW, STATE
    SLOW = Slow()
    time.reference = weakref.ref(SLOW, lambda _, sleep=time.sleep: sleep(0.1))
    STATE = {"on": True}
    threading.Thread(target=beat, daemon=True).start()
"""

    async def story(house):
        await run_warm(house, "start")  # It checks that stderr has no traceback.

    tell(tmp_path, source, story)


def test_lets_the_threads_of_arrow_finish_before_python_finalizes(tmp_path):
    source = """
import hashlib, os, sys, threading
def work(started, path):
    started.set()
    hashlib.pbkdf2_hmac("sha256", b"", b"", 200_000)
    os.mkdir(path)
def read(path):
    sys.modules["pyarrow"] = None
    sys.modules["grampus.worker.warm_pool.fork_exit"]._MAX_PAUSES = 60_000  # For slow machines.
    started = threading.Event()
    threading.Thread(target=work, args=(started, path), daemon=True).start()
    started.wait()
"""

    async def story(house):
        assert (await run_warm(house, "read")).exists()

    tell(tmp_path, source, story)
