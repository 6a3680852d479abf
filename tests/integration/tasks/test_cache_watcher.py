"""The watcher and the records, with real programs but without a node."""

import json
import os
import re
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import msgspec
import pytest

from grampus.system.clocks import mentioned_clock
from grampus.tasks.cache import import_tracer, watcher
from grampus.tasks.cache.system_calls import CALLS, MACHINES, call_names
from grampus.worker.cache import records
from grampus.worker.cache.file_contents import Content, FileContents, NotCacheable
from grampus.worker.cache.records import PROJECT, Files, Observed, Record
from grampus.worker.cache.source_code import used_code
from grampus.worker.cache.surroundings import Surroundings, make_record

PYTHON = f"{sys.executable} -I -S"


class Task:
    """Runs shell commands in a copy of the project $P, with outside data in $D."""

    def __init__(self, folder):
        self.project, self.own, self.report = folder / "project", folder / "own", folder / "report"
        self.env = {"PATH": "/usr/bin:/bin", "P": str(self.project), "D": str(folder / "data")}
        self.contents = FileContents(str(folder / "node" / "worker"))
        self.roots = {PROJECT: str(self.project)}
        self.edit(
            "for top in $P $D; do mkdir -p $top/v1 $top/v2; cd $top; echo 1 >a; echo 1 >v1/x;"
            " echo 2 >v2/x; done; ln -s v1 now; mkdir special ../node;"
            " echo key >../node/token"
        )

    def edit(self, command):
        subprocess.run(["sh", "-ec", command], env=self.env, check=True)

    def argv(self, command):
        shutil.rmtree(self.own, ignore_errors=True)
        shutil.copytree(self.project, self.own)
        own = str(self.own)
        return watcher.argv(str(self.report), own, own, [], ["/bin/sh", "-c", command])

    def run(self, command, prefix=()):
        argv = [*prefix, *self.argv(command)]
        return subprocess.run(argv, cwd=self.own, env=self.env, capture_output=True, timeout=60)

    def record(self):
        observed = msgspec.convert(json.loads(self.report.read_text()), Observed)
        around = Surroundings(self.roots, {}, {}, "", Content(""), expires=False)
        return Record.decode(make_record(self.contents, around, observed, False).encode())

    def change(self, record):
        return Files(self.contents, self.roots, record).find_change({}, {})


@pytest.fixture
def task(tmp_path):
    return Task(tmp_path)


@pytest.mark.parametrize(
    ("command", "edit"),
    [
        ("cat $D/a", "touch -r $D/a $D/t; echo 2 >$D/a; touch -r $D/t $D/a"),
        ("cat $D/v1/*", "echo 3 >$D/v1/y"),
        ("ls $D/v1", "touch $D/v1/$(printf '\\377')"),
        ("ls $D/special", "touch $D/special/y"),
        ("cat v1/*", "echo 3 >$P/v1/y"),
        ("test -e $D/b; echo $?", "touch $D/b"),
        ("test -x $D/a; echo $?", "chmod +x $D/a"),
        ("cat $D/now/x", "ln -sfn v2 $D/now"),
        ("cd $D/now; cat x", "ln -sfn v2 $D/now"),
        ("readlink $D/now", "ln -sfn v2 $D/now"),
        ("find $D/v1 -type f", "rm $D/v1/x; mkdir $D/v1/x"),
        ("ln -s $D/now l; cat l/x; rm l", "ln -sfn v2 $D/now"),
        ("cat ../data/a", "echo 2 >$D/a"),
        ("cat /proc/self/cwd/a", "echo 2 >$P/a"),
        ("cat /dev/fd/7/a 7<$D", "echo 2 >$D/a"),
        ("cat a; echo 9 >a", "echo 9 >$P/a"),
        ("mv v1 moved; cat moved/x", "echo 2 >$P/v1/x"),
        ("t=$(mktemp -d); cp $D/a $t; cat $t/*; rm -r $t", "echo 2 >$D/a"),
        ("(sleep 0.05; cat $D/a) &", "echo 2 >$D/a"),
    ],
)
def test_a_record_holds_until_something_changes_the_result(task, command, edit):
    before = task.run(command).stdout
    record = task.record()
    task.edit("echo other >$P/v2/unread; touch $D/a")
    assert task.change(record) == ""
    task.edit(edit)
    assert task.change(record)
    assert task.run(command).stdout != before


@pytest.mark.parametrize(
    ("command", "reason"),
    [
        ("echo 1 >$D/out", "out was created while it ran"),
        ("echo 1 >$D/a", "a changed while it ran"),
        ("rm $D/a", "a changed"),
        ("chmod 600 $D/a", "a changed"),
        ("chmod 700 $D/v1", "v1 changed"),
        ("mkdir $D/new", "new was created"),
        ("ln -s a $D/l; cat $D/l; rm $D/l", "made the link"),
        ("date", "it ran /usr/bin/date|it ran /bin/date"),
        ("cat $D/../node/token", "the node's data folder"),
        ("mkfifo $D/p; echo 1 >$D/p & cat $D/p", "p was created"),
        (f"{PYTHON} -c 'import _socket as s; s.socket(2, 2)'", "the network"),
        (f"{PYTHON} -c 'import _socket as s; s.socket(1).connect_ex(\"none\")'", "the network"),
        ("sleep 50 &", "left a process running"),
    ],
)
def test_effects_and_doubts_keep_a_result_out_of_the_cache(task, command, reason):
    assert task.run(command).returncode == 0
    with pytest.raises(NotCacheable, match=reason):
        task.record()


def test_files_that_are_too_large_to_hash_are_compared_by_version(task, monkeypatch):
    monkeypatch.setattr(records, "MAX_HASHED_BYTES", 0)
    task.run("cat $D/a")
    record = task.record()
    assert task.change(record) == ""
    task.edit("echo 1 >$D/a")
    assert task.change(record).endswith("/a changed")


def test_linking_a_package_into_another_environment_is_no_change(task):
    task.edit("mv $D/v1 $D/site-packages")
    task.run("cat $D/site-packages/x")
    task.edit("ln $D/site-packages/x $D/linked")
    assert task.change(task.record()) == ""


def test_exit_codes_signals_and_the_environment_pass_through(task):
    assert task.run("exit 7").returncode == 7
    assert task.run("kill -USR1 $$").returncode == -signal.SIGUSR1
    assert task.run("kill -KILL $$").returncode == -signal.SIGKILL
    done = task.run("yes | head -1; echo $LC_CTYPE")
    assert (done.stdout, done.stderr) == (b"y\n\n", b"")


def test_signals_do_not_change_what_a_call_returns(task):
    program = (
        "import os, signal; signal.signal(signal.SIGALRM, lambda *_: 0);"
        " signal.setitimer(0, 1e-3, 1e-3); print(sum(os.path.exists('a') for _ in range(1000)));"
        " signal.setitimer(0, 0)"
    )
    assert task.run(f'{PYTHON} -c "{program}"').stdout == b"1000\n"


@pytest.mark.parametrize("action", [0x50001, 0x80000000], ids=["EPERM", "kill"])
def test_where_ptrace_is_forbidden_the_task_runs_and_says_why(task, action):
    number = {"x86_64": 101, "aarch64": 117}[os.uname().machine]
    forbid = f"""
import ctypes, os, struct, sys
steps = [(0x20, 0, 0, 0), (0x15, 0, 1, {number}), (6, 0, 0, {action}), (6, 0, 0, 0x7FFF0000)]
code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *each) for each in steps))
libc = ctypes.CDLL(None)
libc.prctl(38, 1, 0, 0, 0)
assert libc.prctl(22, 2, struct.pack("HP", 4, ctypes.addressof(code)), 0, 0) == 0
os.execv(sys.argv[1], sys.argv[1:])
"""
    assert task.run("cat a", [sys.executable, "-S", "-c", forbid]).stdout == b"1\n"
    with pytest.raises(NotCacheable, match="can't watch tasks"):
        task.record()


@pytest.mark.peers
def test_the_record_has_every_path_that_strace_sees(task):
    if shutil.which("strace") is None:
        pytest.skip("needs strace")
    command = f"{PYTHON} -c 'import sqlite3, decimal'; sort $D/a | awk 1"
    task.run(command)
    argv = ["strace", "-f", "-e", "trace=%file", "/bin/sh", "-c", command]
    trace = subprocess.run(argv, env=task.env, cwd=task.own, capture_output=True, text=True).stderr
    seen = set(re.findall(r'\((?:AT_FDCWD, )?"(/(?!proc|sys|dev)[^"]*)"', trace))
    seen = {path for path in seen if "__pycache__" not in path and not os.path.isdir(path)}
    assert len(seen) > 30
    assert seen <= {name for _, name, _ in task.record().paths}


@pytest.mark.parametrize(
    ("machine", "header"),
    [("x86_64", "x86_64-linux-gnu/asm/unistd_64.h"), ("aarch64", "asm-generic/unistd.h")],
)
def test_the_tables_match_the_headers_of_the_kernel(machine, header):
    path = Path("/usr/include", header)
    if not path.exists():
        pytest.skip(f"needs {path}")
    text = path.read_text().replace("3264_fstatat ", "_newfstatat ")
    defined = re.findall(r"#define __NR(?:3264)?_(\w+)\s+(\d+)", text)
    numbers = {name: int(number) for name, number in defined}
    for name, (ours, _) in CALLS.items():
        if name in numbers or ours[0] < 424:  # Later calls have one number on all machines.
            assert ours[MACHINES[machine][0]] == numbers.get(name), name
    assert len(call_names(machine)) > 35


MODULE = """
from grampus import task, workflow
RATE = 1
@task
def first(flow): return helper() + len(flow)
@task
def helper(): return 2
@task(retry=3)
def last(x=load(4)): return 5
@other
@task
def wrapped(): return 6
@task(retry=7)
def plain(): return 8
@workflow
def flow(): last(first(), 9)
if __name__ == "__main__":
    flow.local()
"""


@pytest.mark.parametrize(
    ("old", "new", "matters"),
    [
        *((digit, "0", True) for digit in "12346"),
        *((digit, "0", False) for digit in "5789"),
        ("RATE", "# A comment.\nRATE", False),
        ("def plain", "def renamed", False),
        ("def plain", "def len", True),
    ],
)
def test_only_unused_tasks_and_workflows_are_left_out_of_a_module(old, new, matters):
    before, after = (
        used_code(text.encode(), ["first"], True) for text in (MODULE, MODULE.replace(old, new))
    )
    assert (before != after) == matters


def test_mentions_of_the_clock():
    for text in ("date.today()", "time.time()", "CURRENT_DATE", "date('now')", "find -mtime 1"):
        assert mentioned_clock(text)
    for text in ("time.monotonic()", "snow(1)", "today = day", "runtime()", "ls -l"):
        assert not mentioned_clock(text)


TRACED_IMPORT = """
import os, subprocess, threading
from grampus.tasks.cache import import_tracer
os.path.exists("first"), os.path.exists("second")
(thread := threading.Thread(target=os.path.exists, args=["thread"])).start()
subprocess.run(["/bin/sh", "-c", "test -e child; exec /bin/sh -c 'test -e replaced'"])
thread.join()
import_tracer.pause(True), os.path.exists("paused"), import_tracer.pause(False)
os.path.exists("resumed")
print(*sorted(import_tracer.finish()["own_paths"]))
"""


def test_a_traced_import_shows_the_calls_of_all_its_threads_and_programs(tmp_path):
    argv = import_tracer.argv([sys.executable, "-P", "-c", TRACED_IMPORT])
    printed = subprocess.check_output(argv, cwd=tmp_path, text=True, timeout=60)
    assert printed == "/child /first /replaced /resumed /second /thread\n"
