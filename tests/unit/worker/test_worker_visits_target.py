"""The process that `run exec` joins, and the variables that its command gets."""

import os
from itertools import chain
from unittest.mock import Mock

import msgspec
import pytest

from grampus.domain.workflow import Python, Task
from grampus.tasks.launch import Process
from grampus.tasks.reports import rendered_env
from grampus.tasks.tracking import mlflow_launch
from grampus.worker.staging.staged_attempt import StagedAttempt
from grampus.worker.visits import target


@pytest.fixture
def proc(tmp_path, monkeypatch):
    """Returns a function that adds a process to a mock of `/proc`."""
    tree = {}
    monkeypatch.setattr(target, "Path", lambda path: tmp_path / path.removeprefix("/proc/"))
    monkeypatch.setattr(target, "children", lambda pid: tree.get(pid, []))
    monkeypatch.setattr(target, "descendants", lambda pid: list(chain(*tree.values())))
    monkeypatch.setattr(target, "read_shown", lambda pid: [b"RENDERED=r1"])

    def add(pid, parent, program="python", environ=""):
        tree.setdefault(parent, []).append(pid)
        (tmp_path / str(pid)).mkdir()
        files = {"comm": f"{program}\n", "cmdline": f"x\0{program}\0", "environ": environ}
        for name, text in files.items():
            (tmp_path / str(pid) / name).write_text(text)

    return add


@pytest.mark.parametrize(
    ("programs", "has_image", "main"),
    [
        (["python", "sh"], False, 2),
        (["bwrap", "sh"], False, 2),
        ([mlflow_launch.__name__, "python", "sh"], False, 3),
        (["bwrap", "bwrap", "python", "sh"], True, 4),
        (["bwrap", mlflow_launch.__name__, "python"], True, 4),
    ],
)
def test_the_main_process_is_below_the_wrappers_of_grampus(proc, programs, has_image, main):
    staged = StagedAttempt(1, None, "r/t.1", False, shim=1, dependencies=Mock(has_image=has_image))
    with pytest.raises(ProcessLookupError):
        target.find_main_process(staged)
    for parent, program in enumerate(programs, 1):
        proc(parent + 1, parent, program)
    assert target.find_main_process(staged) == main


@pytest.mark.parametrize(
    ("term", "more"), [("", []), ("xterm", [b"TERM=xterm", b"PS1=load$ ", b"HISTFILE="])]
)
def test_a_command_gets_the_variables_of_the_task_but_not_its_result_file(proc, term, more):
    private = ("GRAMPUS_OUTPUT", "GRAMPUS_SPEC", "GRAMPUS_SECRETS", "GRAMPUS_MLFLOW_MASKS")
    private += ("TMUX", "TMUX_PANE")
    started = [
        "PROMPT_COMMAND=own",
        "PATH=/a=b",
        "GRAMPUS_RUN=old",
        "PLAIN=old",
        "RENDERED=old",
        "a title",
        "=x",
    ]
    proc(2, 1, environ="\0".join([*started, *(f"{name}=x" for name in private)]))
    task = Task("load", Python("m:f"), env={"PLAIN": "new", "RENDERED": "{{ run.id }}"})
    process = Process([], {"HOME": "/h", "PATH": "/given", "GRAMPUS_RUN": "r1"}, "/", b"spec")
    invocation = Mock(spec=["spec"])
    invocation.spec = msgspec.json.encode(task)
    staged = StagedAttempt(1, invocation, "r1/load.2", False, process=process)
    expected = [b"HOME=/h", b"PATH=/a=b", b"GRAMPUS_RUN=r1", b"PLAIN=new", b"RENDERED=r1"]
    expected.append(b"PROMPT_COMMAND=own")
    assert sorted(target.read_variables(staged, 2, term)) == sorted(expected + more)


@pytest.mark.parametrize(("tmp", "base"), [("/t", "/t"), ("t", "/tmp"), ("/t" * 26, "/tmp")])
def test_each_attempt_has_a_short_folder_for_tmux(tmp, base):
    def folder(stem, mark):
        env = [f"TMPDIR={tmp}".encode(), f"GRAMPUS_MARK={mark}".encode()]
        return target.tmux_folder(StagedAttempt(1, None, stem, False), env)

    folders = {
        folder("r/t.1", "a"),
        folder("r/t.1", "a"),
        folder("r/t.2", "a"),
        folder("r/t.1", "b"),
    }
    assert list(map(os.path.dirname, folders)) == [base] * 3


def test_tmux_is_given_its_socket_only_if_the_real_path_is_too_long(tmp_path):
    (link := tmp_path / "link").symlink_to("/" + "x" * 80)
    assert target.tmux_variables("/t") == [b"TMUX_TMPDIR=/t"]
    assert target.tmux_variables(str(link))[1:] == [
        f"TMUX={link}/tmux-{os.geteuid()}/default,0,0".encode()
    ]


def test_rendered_variables_are_shown_while_the_task_runs_unless_they_are_too_long(monkeypatch):
    longest = "x" * ((1 << 17) - 3)
    for name, text in {"A": longest, "B": longest + "x", "C": "c", "D": "d"}.items():
        monkeypatch.setenv(name, text)
    with rendered_env.showing("ABC"):
        assert rendered_env.read_shown(os.getpid()) == [f"A={longest}".encode(), b"C=c"]
    assert rendered_env.read_shown(os.getpid()) == []
