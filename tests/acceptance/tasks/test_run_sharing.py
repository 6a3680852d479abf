"""`reuse: run` shares a process wherever that is safe, and never costs data."""

import gzip
import os
import signal
import subprocess
import sys
from pathlib import Path

import psutil
import pytest

from tests.acceptance.sharing import EMPTY, SAVER, open_user
from tests.support.processes.warden_ground import is_alive
from tests.support.requirements import OLDER_LIBRARIES
from tests.support.samples.checkouts import write_files
from tests.support.waiting import PATIENCE, until

WRITES = {"writes": {"DATA": "data"}}
READ = "return Path('data/a').read_text()"
#: The run ends without this step, so the process is still waiting then.
SKIPPED = "pass", {"when": "{{ tasks.s0.output == 'never' }}"}
ADD_HANDLER = "basicConfig(); root.addHandler(StreamHandler()); return len(root.handlers)"
ADD_FILE = "Path(T, os.urandom(4).hex()).touch(); return len(os.listdir(T))"
CACHED = "import tempfile\n@functools.cache\ndef get():"
NAMED = (
    "import tempfile\nwith tempfile.NamedTemporaryFile(dir=OUTSIDE, delete=False) as f: T = f.name"
)
PATCH = "old, {0} = {0}, len; return old is len"
READ_GIVEN = f"{CACHED} return Path('given.txt').read_text()"
CHAINED = ["0!", "0!!"]
MANY = "@functools.cache\ndef get(n): n == 19 and Path('a').touch()\n"
FILL_MANY = "list(map(get, range(20))); return os.path.exists('a')"
WAIT = "(OUTSIDE / 'up').touch()\nwhile not (OUTSIDE / 'go').exists(): time.sleep(0.02)"


@pytest.fixture(scope="module")
def user(tmp_path_factory):
    with open_user(tmp_path_factory.mktemp("sharing")) as user:
        user.client.secrets.put("token", "open-sesame-1234")
        yield user


def test_each_step_has_its_own_folder_log_and_inputs(user):
    look = (
        "print('two'); return [x.read_text(), Path('given.txt').read_text(), os.path.exists('a')]"
    )
    chain = user.run(
        "print('one'); os.remove('given.txt'); (HERE / 'a').write_text('1'); return HERE / 'a'",
        look,
        "return os.environ['GRAMPUS_TASK']",
    )
    assert chain.results()[1:] == [["1", "given", False], "s2"]
    assert (chain.log("s0"), chain.log("s1"), chain.warnings()) == ("one\n", "two\n", [])
    assert list(chain.process("s2").earlier) == ["s0", "s1"]
    assert not user.processes()


def test_runs_and_secrets_have_their_own_processes(user):
    secret = "return ME", {"env": {"TOKEN": "{{ secrets.token }}"}}
    chain = user.run(secret, "return ME", secret, "return ME", top="ME = os.urandom(8).hex()")
    first = chain.results()
    assert first[0] == first[2] != first[1] == first[3]
    assert "other secrets" in chain.process("s1").why_new
    chain.run = user.client.start(chain.run.workflow)
    assert not set(first) & set(chain.wait().results())


def test_steps_with_equal_resources_share_a_process_and_keep_their_limit(user):
    small, large = ({"resources": {"memory": size}} for size in ("100MiB", "200MiB"))
    greedy = "data = b'x' * (150 << 20); time.sleep(30)"
    chain = user.start(("pass", large), ("pass", small), ("pass", small), (greedy, small))
    assert "ran out of memory" in chain.wait("FAILED").run.reason
    assert chain.counts()[:3] == [0, 0, 1]
    assert "`resources`" in chain.process("s1").why_new


SAVE = "def save(): time.sleep(0.05); Path('data/a').write_text('saved')\n"
UNSAVED = {
    "thread": ("", "threading.Thread(target=save).start()", "threads"),
    "child": ("", "subprocess.Popen('sleep 1; printf saved > data/a', shell=True)", "processes"),
    "orphan": ("", "os.system('(sleep 1; printf saved > data/a) &')", "processes"),
    "file": ("", "sys.file = open('data/a', 'w'); sys.file.write('saved')", "data/a open"),
    "handler": ("", "atexit.register(save)", "flow.save"),
    "handler of the project": ("atexit.register(save)", "pass", "flow.save"),
    "finalizer": ("", "weakref.finalize(sys, save)", "flow.save"),
    "destructor": (
        "class Buffer:\n def __del__(self, os=os):\n"
        "  os.write(os.open('data/a', 65), b'saved')\nBUFFER = Buffer()",
        "pass",
        "__del__",
    ),
}


@pytest.mark.rotates("kind", every=4)
@pytest.mark.parametrize("kind", UNSAVED)
def test_unsaved_work_is_saved_before_the_commit(user, kind):
    top, body, reason = UNSAVED[kind]
    chain = user.run((body, WRITES), (READ, WRITES), top=SAVE + top)
    assert chain.results()[1] == "saved"
    assert reason in chain.process("s0").why_ended


def test_the_handler_of_a_library_that_a_step_imports_waits(user):
    late = "import saver; saver._later.append(functools.partial(print, 'bye'))"
    chain = user.run(late, "pass", "atexit.register(int)")
    assert (chain.counts(), chain.log("s0"), chain.log("s2")) == ([0, 1, 2], "", "bye\n")
    chain = user.run("import saver; atexit.register(float)", "pass")
    assert chain.process("s0").why_ended.endswith("builtins.float had to run before its commit")


#: Like a file in a bucket, it has no descriptor, and only uploads when it is closed.
UPLOADS = """\
import io, os
class Upload(io.RawIOBase):
    def __init__(self, path): self.path = str(path)
    def writable(self): return True
    def write(self, data, os=os): return os.write(os.open(self.path, 65), data)
def buffered(path):
    (file := io.BufferedWriter(Upload(path))).write(b'saved')
    return file
def in_a_cycle(value):
    cycle = [value]
    cycle.append(cycle)
    return cycle
"""
BUFFERS = {
    "global": ("FILE = uploads.buffered(OUTSIDE / 'a')", "pass"),
    "cycle": ("FILE = uploads.in_a_cycle(uploads.Later(OUTSIDE / 'a'))", "pass"),
    "cycle of a step": ("", "uploads._kept.append(uploads.Later(OUTSIDE / 'a'))"),
    "local file": ("FILE = open(OUTSIDE / 'a', 'w'); FILE.write('saved')", "pass"),
}
LATER = """\
class Later(Upload):
    def __del__(self): self.write(b'saved')
_kept = in_a_cycle(None)
"""


def check_buffer(user, kind, preload=""):
    user.ground.write("library/uploads.py", UPLOADS + LATER)
    top, body = BUFFERS[kind]
    chain = user.run("pass", body, top=f"import uploads\n{top}", preload=preload)
    assert (chain.outside / "a").read_text() == "saved"
    assert chain.counts() == [0, int(kind != "local file")]


@pytest.mark.rotates("kind", every=4)
@pytest.mark.parametrize("kind", BUFFERS)
def test_the_exit_saves_a_buffer_in_a_global(user, kind):
    check_buffer(user, kind)


def skips_the_search_for_garbage(user, **options):
    top = "import gc, saver"
    show = "saver._later.append(lambda: print(gc.get_freeze_count() > 0))"
    return user.run("pass", show, top=top, **options).log("s1") == "True\n"


def test_the_exit_skips_the_search_for_garbage(user):
    assert skips_the_search_for_garbage(user)


def test_the_exit_closes_a_file_in_a_cycle_while_its_library_works(user):
    top = "import gzip\nFILES = [gzip.open(OUTSIDE / 'a', 'at')]\nFILES.append(FILES)"
    chain = user.run("FILES[0].write('a')", "FILES[0].write('b')", top=top)
    assert gzip.decompress((chain.outside / "a").read_bytes()) == b"ab"


def test_finished_work_keeps_the_process(user):
    chain = user.run(
        "atexit.register(print); atexit.unregister(print)",
        "import tempfile\nwith tempfile.TemporaryDirectory(): subprocess.run('true')",
        "import multiprocessing.util; logging.warning('logged')",
        "cycle = Cycle(); cycle.me = cycle",
        "return [(OUTSIDE / 'log').read_text(), (OUTSIDE / 'freed').exists()]",
        top="import logging; logging.basicConfig(filename=OUTSIDE / 'log', format='%(message)s')\n"
        "import saver; saver.connect()\n"
        "class Cycle:\n def __del__(self): (OUTSIDE / 'freed').touch()",
    )
    assert chain.results()[-1] == ["logged\n", True]
    assert (chain.counts(), chain.warnings()) == ([0, 1, 2, 3, 4], [])


@pytest.mark.rotates("top", "body", "results", every=4)
@pytest.mark.parametrize(
    ("top", "body", "results"),
    [
        ("SEEN = []", "vars(sys.modules['flow'])['SEEN'].append(1); return len(SEEN)", [1, 1]),
        ("from logging import *\nroot = getLogger()", ADD_HANDLER, [2, 2]),
        ("import json", "old, json.load = json.load, len; return old is len", [False, False]),
        ("@functools.cache\ndef get(): return []", "get().append(1); return get()", [[1], [1]]),
        ("get = functools.cache(list)", "get().append(1); return get()", [[1], [1]]),
        (f"{CACHED} return os.getenv('A')", "os.environ['A'] = f'{x}!'; return get()", CHAINED),
        (READ_GIVEN, "Path('given.txt').write_text(f'{x}!'); return get()", CHAINED),
        (f"{CACHED} return min(os.listdir())", "Path(f'{x}!').touch(); return get()", CHAINED),
        ("os.mkdir('out')", "return os.listdir('out')", [[], []]),
        ("TASK = os.getenv('GRAMPUS_TASK')", "return TASK", ["s0", "s1"]),
        (f"{CACHED} return os.environ['GRAMPUS_TASK']", "return get()", ["s0", "s1"]),
        (f"{CACHED} os.environ['A'] = 'a'", "get(); return os.getenv('A')", ["a", "a"]),
        (f"{CACHED} random.seed(1)", "get(); return random.randrange(999)", [137, 137]),
        (f"{CACHED} Path('a').touch()", "get(); return os.path.exists('a')", [True, True]),
        (f"{CACHED} return tempfile.mkdtemp(dir=OUTSIDE)", "T = get()\n" + ADD_FILE, [1, 1]),
        ("from tempfile import mkdtemp; T = mkdtemp(dir=OUTSIDE)", ADD_FILE, [1, 1]),
        (NAMED, "open(T, 'a').write('a'); return Path(T).read_text()", ["a", "a"]),
        ("", f"import csv; {PATCH.format('csv.reader')}", [False, False]),
        ("", f"from xml import sax; {PATCH.format('sax.parse')}", [False, False]),
        ("", f"from csv import Sniffer; {PATCH.format('Sniffer.sniff')}", [False, False]),
        ("", f"import xml.sax, json.tool; {PATCH.format('json.load')}", [False, False]),
        ("import xml.sax", PATCH.format("xml.sax.parse"), [False, False]),
        (MANY, FILL_MANY, [True, True]),
        ("", "sys.path.append('/a'); return sys.path.count('/a')", [1, 1]),
    ],
)
def test_a_step_sees_its_module_as_a_fresh_import_leaves_it(user, top, body, results):
    chain = user.run(body, body, top=top)
    assert chain.results() == results
    assert chain.process("s0").why_ended


@pytest.mark.rotates("top", "change", "use", every=4)
@pytest.mark.parametrize(
    ("top", "change", "use"),
    [
        (f"{CACHED} return os.getenv('A')", "os.environ['A'] = 'a'", "return get()"),
        (READ_GIVEN, "Path('given.txt').write_text('new')", "return get()"),
        ("", "os.environ['A'] = 'a'", "import helper; return helper.A"),
    ],
)
def test_a_cached_function_keeps_its_answer_while_its_process_lives(user, top, change, use):
    files = {"helper.py": "import os; A = os.getenv('A')"}
    chain = user.run(use, f"{change}; {use}", top=top, files=files)
    first, second = chain.results()
    assert (second, chain.counts(), chain.log("s1", "stderr")) == (first, [0, 1], "")


def test_a_step_ends_its_process_if_a_late_import_reads_its_file(user):
    files = {"helper.py": "import pathlib; A = pathlib.Path('given.txt').read_text()"}
    step = "Path('given.txt').write_text(f'{x}!'); import helper; return helper.A"
    assert user.run(step, step, files=files).results() == CHAINED


def test_cached_functions_that_leave_nothing_behind_keep_the_process(user):
    top = (
        f"{CACHED} return os.getenv('GRAMPUS_RUN'), tempfile.mkdtemp(dir=OUTSIDE)\n"
        "@functools.cache\ndef on_import(): os.environ['A'] = 'a'\non_import()"
    )
    step = "get(); on_import(); return os.environ['A']"
    chain = user.run(step, step, top=top)
    assert (chain.results(), chain.counts()) == (["a", "a"], [0, 1])


@pytest.mark.rotates("top", "step", every=4)
@pytest.mark.parametrize(
    ("top", "step"),
    [
        (MANY, "list(map(get, range(99))); get.cache_clear()"),
        (MANY, "list(map(get, range(8)))"),
        (f"{MANY}list(map(get, range(19)))", "get(18), get(50)"),
        ("@functools.cache\ndef fib(n): return n < 2 or fib(n - 1) + fib(n - 2)", "fib(50)"),
        ("", "list(map(functools.cache(lambda n: n), range(99)))"),
    ],
)
def test_a_cache_keeps_the_process_if_it_has_no_unobserved_results(user, top, step):
    assert user.run(step, step, top=top).counts() == [0, 1]


def test_a_library_is_imported_as_usual_and_may_be_patched_at_the_top(user):
    user.ground.write("library/noisy.py", "import warnings; warnings.warn('old', stacklevel=2)")
    top = "import pickle, xml.sax; xml.sax.parse = len"
    step = "import noisy, csv, xml.sax; return pickle.loads(pickle.dumps(__import__))('csv') is csv"
    chain = user.run(step, step, top=top)
    assert (chain.results(), chain.counts()) == ([True, True], [0, 1])
    assert "/flow.py:" in chain.log("s0", "stderr").splitlines()[0]


@pytest.mark.rotates("use")
@pytest.mark.parametrize("use", ["default()", "__import__('helper').DEFAULT"])
def test_a_cache_is_not_emptied_while_one_of_its_results_is_kept(user, use):
    top = (
        "@functools.cache\ndef unit(n): return object()\ndefault = functools.cache(lambda: unit(9))"
    )
    step = f"list(map(unit, range(20))); return {use} is unit(9)"
    files = {"helper.py": "import flow; DEFAULT = flow.unit(9)"}
    assert user.run(step, step, top=top, files=files).results() == [True, True]


def test_what_grampus_wraps_during_an_import_is_not_taken_for_a_patch(user):
    files = {"helper.py": "import os.path, tempfile"}
    assert user.run("import helper", "pass", files=files).counts() == [0, 1]


def test_an_import_works_while_another_thread_is_importing(user):
    step = "sys.modules['decimal'] = type(sys)('decimal')\nimport csv\ndel sys.modules['decimal']"
    assert user.run(step, "pass").results() == [None, None]


FROZEN = "import dataclasses\n@dataclasses.dataclass(frozen=True)\nclass No(Exception): pass\n"


@pytest.mark.rotates("top", "body", every=4)
@pytest.mark.parametrize(
    ("top", "body"),
    [
        (f"{CACHED} return 1", "os.chdir(T := tempfile.mkdtemp(dir=OUTSIDE)); os.rmdir(T)"),
        (f"{CACHED} os.chdir(T := tempfile.mkdtemp(dir=OUTSIDE)); os.rmdir(T); return 1", ""),
        (f"{CACHED} return 1", "os.environ = os.environ.copy()"),
        (f"{FROZEN}{CACHED} raise No", "try: get()\nexcept No: return 1"),
    ],
)
def test_observing_a_cached_function_does_not_fail_the_step(user, top, body):
    assert user.run(f"{body}\nreturn get()", "return 2", top=top).results() == [1, 2]


def test_a_cached_function_is_noticed_if_it_seeds_before_an_import(user):
    step, top = "get(); return random.randrange(999)", f"{CACHED} random.seed(1); import helper"
    assert user.run(step, step, top=top, files={"helper.py": ""}).results() == [137, 137]


def test_a_cached_function_that_draws_from_a_seeded_generator_ends_the_process(user):
    step, top = "get(); return random.random()", f"random.seed(1)\n{CACHED} random.random()"
    first, second = user.run(step, step, top=top).results()
    assert first == second


def test_a_library_that_adds_its_own_folder_to_the_path_keeps_the_process(user):
    (user.ground.folder / "library/vendoring").mkdir()
    source = "import sys; sys.path.append(__path__[0] + '/vendor')"
    user.ground.write("library/vendoring/__init__.py", source)
    chain = user.run("import vendoring", "import vendoring")
    assert chain.counts() == [0, 1]


BATCHED = """
import functools, pathlib
import numpy.random
from grampus import task, workflow

@functools.cache
def weights(n): return numpy.random.rand()

@task
def numbers(): return [0, 0, 0, 1]

@task
def each(n):
    weights(n)
    pathlib.Path(f"{(drawn := numpy.random.rand())}.txt").touch()
    return drawn

@workflow(reuse="run")
def batched(): each.options(batch=4).map(numbers())
"""


def test_a_cached_function_gives_a_batch_no_seed(user):
    run = user.client.wait(user.client.start(user.ground.write("batched.py", BATCHED)).id, PATIENCE)
    drawn = user.client.result(run.id, "each")
    assert len(set(drawn)) == 4


def test_a_folder_that_the_import_puts_first_in_the_path_stays_first(user):
    step = "return sys.path[0]"
    chain = user.run(step, step, step, top="sys.path.insert(0, '/first')")
    assert (chain.results(), chain.counts()) == (["/first"] * 3, [0, 1, 2])


def check_seeds(user, preload=""):
    top, draw = "import numpy.random as npr\n", "return [random.random(), npr.rand()]"
    seed = "random.seed(1); npr.seed(1)\n"
    seeded = user.run(draw, draw, top=top + seed, preload=preload)
    first, second = seeded.results()
    assert (first, seeded.counts()) == (second, [0, 1])
    free = user.run(
        draw, draw, seed, draw, top=top + "random.random(), npr.rand()", preload=preload
    )
    assert len({*first, *free.results()[0], *free.results()[1], *free.results()[3]}) == 8
    assert free.counts() == [0, 1, 2, 3]


def test_seeds_are_those_of_a_fresh_process(user):
    check_seeds(user)


def write(text, **options):
    return f"Path('data/a').write_text('{text}')", WRITES | options


def test_a_process_follows_its_own_writes_and_ends_at_those_of_others(user):
    read = READ, WRITES
    chain = user.run(write(1), read, write(2), read, write(3, reuse=False), read)
    assert chain.results()[1::2] == ["1", "2", "3"]
    assert chain.counts() == [0, 1, 2, 3, None, 0]
    assert "changed outside" in chain.process("s5").why_new


@pytest.mark.rotates("top")
@pytest.mark.parametrize(
    "top",
    [
        f"@functools.lru_cache\ndef load(): {READ}",
        "TEXT = ''.join(map(Path.read_text, Path('data').glob('a')))\ndef load(): return TEXT",
        "TEXT = ''.join(map(Path.read_text, Path('data').iterdir()))\ndef load(): return TEXT",
    ],
)
def test_no_step_gets_a_cached_file_of_an_older_version(user, top):
    load = "return load()", WRITES
    chain = user.run(write(1), load, write(2), load, top=top)
    assert chain.results()[1::2] == ["1", "2"]
    assert "global or cache" in chain.process("s3").why_new


def test_a_library_saves_with_the_last_step_and_a_late_write_is_reported(user):
    later = "saver._later += [lambda: print('bye'), Path('data/a').touch, lambda: 1 / 0]"
    chain = user.run((later, WRITES), ("pass", WRITES), top="import saver")
    assert chain.log("s1") == "bye\n"
    wrote, failed = chain.warnings()
    assert "an exit handler wrote to data/a" in wrote
    assert "saver.flush failed: ZeroDivisionError" in failed


def test_a_library_that_saves_in_a_destructor_is_reported(user):
    chain = user.run("pass", "pass", top="import saver; BUFFER = saver.Buffer()")
    assert any("an exit handler wrote to rows" in text for text in chain.warnings())


def test_a_waiting_process_ends_with_its_run_and_reports_its_handlers(user):
    later = "saver._later += [functools.partial(print, 'bye', os.getenv('T')), save]"
    top = "import saver\ndef save():\n try: (HERE / 'a').touch()\n except OSError: os._exit(3)"
    chain = user.run((later, {"env": {"T": "{{ secrets.token }}"}}), SKIPPED, top=top)
    wrote, skipped, failed = until(chain.warnings)
    assert "an exit handler wrote to a " in wrote
    assert "exit handlers of saver" in skipped
    assert "with the code 3" in failed
    assert "\nbye " in user.node.said()
    assert "sesame" not in user.node.said()
    assert not user.processes()


def test_a_process_that_is_killed_as_it_waits_is_replaced_with_a_warning(user):
    keep = "Path('/proc/self/comm').write_text('waiting')"
    chain = user.start(keep, (WAIT, {"reuse": False}), "pass", top="import saver")
    until((chain.outside / "up").exists)
    (pid,) = [x for x in user.processes() if Path(f"/proc/{x}/comm").read_text() == "waiting\n"]
    os.kill(pid, signal.SIGKILL)
    until(lambda: not is_alive(pid))
    (chain.outside / "go").touch()
    assert chain.wait().process("s2").why_new == "the earlier process was killed"
    assert "exit handlers of saver" in until(chain.warnings)[0]


def test_a_timeout_ends_only_its_step(user):
    first = "saver._later.append((OUTSIDE / 'saved').touch); return 1"
    slow = "atexit.register((OUTSIDE / 'own').touch); time.sleep(600)", {"timeout": "3s"}
    chain = user.start(first, slow, "pass", top="import saver").wait("FAILED")
    assert (os.listdir(chain.outside), chain.warnings()) == (["saved"], [])
    assert (user.client.result(chain.run, "s0"), chain.process("s1").count) == (1, 1)


def test_a_closed_event_loop_does_not_reach_the_next_step(user):
    chain = user.run(
        "asyncio.run(asyncio.sleep(0))",
        "asyncio.get_event_loop_policy().get_event_loop() if sys.version_info < (3, 14) else None",
        "sys.kept = asyncio.run(asyncio.open_connection(sock=PAIR[0]))",
        "pass",
        top="import asyncio, socket; PAIR = socket.socketpair()",
    )
    assert chain.counts() == [0, 1, 2, 0]


def test_a_failed_import_has_its_usual_traceback(user):
    chain = user.start("pass", "import broken", files={"broken.py": "1 / 0"}).wait("FAILED")
    assert chain.log("s1", "stderr").count("  File ") == 2


DYNAMIC = """\
import os
from grampus import task, workflow
ME = os.urandom(8).hex()

@task(reuse="run")
def step(n):
    if n == 3:
        raise KeyError(ME)
    return ME

@workflow(dynamic=True)
def calls():
    seen = []
    try:
        for n in range(4):
            seen.append(step(n))
    except KeyError as error:
        return len({*seen, *error.args})
"""


def test_the_calls_of_a_dynamic_workflow_share_a_process(user):
    (user.ground.folder / "calls").mkdir()
    user.client.apply(user.ground.write("calls/calls.py", DYNAMIC))
    run = user.client.wait(user.client.start("calls"), PATIENCE)
    assert user.client.result(run, "calls") == 1


@pytest.mark.parametrize("own", [0, 123])
def test_steps_get_the_threshold_of_the_collector_that_a_script_has(user, own):
    top = f"import gc\nif {own} and 'GRAMPUS_RUN' in os.environ: gc.set_threshold({own})"
    program = [sys.executable, "-c", "import gc; print(gc.get_threshold()[0])"]
    expected = own or int(subprocess.check_output(program))
    assert user.run("return gc.get_threshold()[0]", top=top).results() == [expected]


LATE_IMPORT = """
import os
from grampus.tasks.reuse.run.exit_handlers import ExitHandlers
handlers = ExitHandlers(os.path.dirname(__file__))
handlers.is_in_function = True
import lazy
print(handlers.describe_urgent())
"""


def test_the_exit_handler_of_a_library_that_a_step_imports_may_wait(tmp_path):
    write_files(
        tmp_path, {"lazy.py": "import atexit; atexit.register(int)", "project/a.py": LATE_IMPORT}
    )
    command = [sys.executable, "project/a.py"]
    env = os.environ | {"PYTHONPATH": str(tmp_path)}
    reason = subprocess.check_output(command, cwd=tmp_path, env=env, text=True, timeout=60)
    assert reason.strip() == ""


def test_a_step_and_its_children_see_nothing_of_the_sharing(user):
    chain = user.run("os.system('ls -l /proc/self/fd'); return type(os.environ).__name__")
    assert chain.results() == ["_Environ"]
    assert "socket" not in chain.log("s0")


FORK = "return is_fork() and server()"


@pytest.fixture(scope="module")
def forks(tmp_path_factory):
    """A worker keeps four fork servers for slow libraries, and these tests need as many."""
    with open_user(tmp_path_factory.mktemp("forks")) as user:
        user.client.secrets.put("token", "open-sesame-1234")
        yield user


def servers_of(user, *steps, preload=EMPTY, **options):
    """Returns the fork server of each step, or False if its process started cold."""
    return user.run(*steps, preload=preload, **options).results()


def test_a_fork_server_stays_through_an_edit_unless_a_file_may_hide_a_module(forks):
    first, second = servers_of(forks, FORK, FORK)
    assert first == second is not False
    assert servers_of(forks, FORK, "pass", top="EDITED = True")[0] == first
    assert not forks.processes()
    own = {"sysconfig.py": "OWN = True"}
    assert servers_of(forks, FORK, "import sysconfig; return sysconfig.OWN", files=own) == [
        False,
        True,
    ]


def test_a_step_that_may_not_be_a_fork_does_not_join_one(forks):
    files = {
        "cold.py": "import sys\nGRAMPUS_WARM = False\ndef step(): return 'flow' in sys.modules"
    }
    cold = "pass", {"python": "cold:step", "after": ["s0"]}
    chain = forks.run(FORK, cold, "pass", files=files, preload=EMPTY)
    assert list(map(bool, chain.results())) == [True, False, False]
    assert chain.process("s1").why_new == "it can't run in a fork"


def test_steps_with_a_dataset_share_a_fork(forks):
    first, second = servers_of(forks, (FORK, WRITES), (FORK, WRITES))
    assert first == second is not False


def test_a_fork_has_its_own_secrets_and_keeps_its_limit(forks):
    env = {"TOKEN": "{{ secrets.token }}", "FILE": "{{ secrets.token | file }}"}
    secret = {"env": env, "resources": {"memory": "200MiB"}}
    use = "print(os.environ['TOKEN'], open(os.environ['FILE']).read()[::-1])\n" + FORK
    look = "from grampus.tasks.secret_values import held\nreturn held().values or server()"
    greedy = "data = b'x' * (300 << 20); time.sleep(30)"
    steps = (use, secret), look, (use, secret), (greedy, secret)
    chain = forks.start(*steps, preload=EMPTY).wait("FAILED")
    assert "ran out of memory" in chain.run.reason
    assert len({forks.client.result(chain.run, name) for name in chain.names[:3]}) == 1
    assert chain.counts() == [0, 0, 1, 2]
    assert chain.log("s2").endswith(" 4321-emases-nepo\n")
    assert "sesame" not in chain.log("s0") + chain.log("s2")


def test_the_handlers_of_a_preloaded_library_are_its_own(forks):
    later = f"{SAVER}._later += [(OUTSIDE / 'saved').touch, lambda: 1 / 0]; assert is_fork()"
    chain = forks.run(later, "pass", preload=SAVER)
    assert chain.counts() == [0, 1]
    assert f"{SAVER}.flush failed: ZeroDivisionError" in chain.warnings()[0]
    chain = forks.start(later, "os.kill(os.getpid(), 15)", "pass", preload=SAVER).wait("FAILED")
    assert os.listdir(chain.outside) == ["saved"]


@pytest.mark.rotates("kind")
@pytest.mark.parametrize("kind", ["cycle", "local file"])
def test_a_fork_saves_a_buffer_in_a_global(forks, kind):
    check_buffer(forks, kind, preload=EMPTY)


def test_a_fork_exits_cheaply_too(forks):
    assert skips_the_search_for_garbage(forks, preload=EMPTY)


def test_a_fork_has_the_seeds_of_a_fresh_process(forks):
    check_seeds(forks, preload="numpy.random")


def test_without_namespaces_a_fork_server_outlasts_its_runs_but_not_a_killed_shim(tmp_path):
    def kill_while_it_waits(choose):
        cold = WAIT, {"reuse": False, "env": {"TZ": "{{ 'utc' | upper }}"}}
        chain = user.start(FORK, cold, FORK, "pass", preload=SAVER)
        until((chain.outside / "up").exists)
        (process,) = [x for x in map(psutil.Process, user.processes()) if "-c" in x.cmdline()]
        choose(process).kill()
        until(lambda: not is_alive(process.pid))
        (chain.outside / "go").touch()
        before, _, after, _ = chain.wait().results()
        assert f"exit handlers of {SAVER}" in until(chain.warnings)[0]
        return before, after

    with open_user(tmp_path, "subreaper") as user:
        server, _ = servers_of(user, FORK, "pass", preload=SAVER)
        assert kill_while_it_waits(lambda process: process) == (server, False)
        before, after = kill_while_it_waits(psutil.Process.parent)
        assert before == server not in (after, False)


@pytest.mark.older_libraries
def test_no_step_sees_what_another_did_to_the_default_connection_of_duckdb(user):
    env = {"env": {"PYTHONPATH": str(OLDER_LIBRARIES / "duckdb-1.5")}}
    own = "return duckdb.connect().sql('select 1').fetchone()[0]"
    add = (
        "duckdb.sql('create table if not exists t (n int); insert into t values (1)')\n"
        "return duckdb.sql('select sum(n) from t').fetchone()[0]"
    )
    chain = user.run(*((body, env) for body in (own, own, add, add)), top="import duckdb")
    assert (chain.results(), chain.counts()) == ([1, 1, 1, 1], [0, 1, 2, 0])
    assert "DuckDB" in chain.process("s2").why_ended
