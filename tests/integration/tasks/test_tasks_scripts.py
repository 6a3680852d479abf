"""Tests shell tasks whose first line names a program, and those too long for an argument."""

from __future__ import annotations

import os
import shutil
import sys
from pathlib import Path

import pytest

from grampus import shell, workflow
from grampus.domain.workflow import Shell
from grampus.tasks.launch import TaskFailure
from tests.integration.task_bench import Bench

BASH = "if [[ -d / ]]; then words=(one two); echo ${words[1]}"


@pytest.fixture
def bench(tmp_path: Path) -> Bench:
    return Bench(tmp_path)


@pytest.mark.skipif(not shutil.which("bash"), reason="there is no bash")
@pytest.mark.parametrize(
    "line",
    ["#!/bin/bash", "#!/usr/bin/env bash", "#!/usr/bin/env -S bash -eu", "\n#!/bin/bash -\r"],
)
def test_bash_runs_what_is_written_for_it(bench: Bench, line: str) -> None:
    done = bench.run(Shell(f"{line}\n{BASH}; fi"), direct=True)
    assert (done.stdout, done.stderr) == ("two\n", "")
    done = bench.run(Shell(f"{line}\n{BASH} {{{{ params.x | upper }}}}; fi"), {"x": "it's $x"})
    assert done.stdout == "two IT'S $X\n"


@pytest.mark.parametrize("value", ["a", "{{ params.x }}", "{{ params.x | lower }}"])
@pytest.mark.parametrize("line", ["", "#!/bin/sh\r\n", "\r\n#!/usr/bin/env -S sh -e\r\n"])
def test_lines_may_end_as_on_windows(bench: Bench, line: str, value: str) -> None:
    text = f"{line}if true; then\r\n  printf %s%s {value} 'b\r\nc' | wc -c\r\nfi\r\n"
    done = bench.run(Shell(text), {"x": "a"}, direct="|" not in value)
    assert (done.stdout.strip(), done.stderr) == ("5", "")  # Carriage returns in quotes stay.


PYTHON = """
    #!/usr/bin/env python3
    import json, os, sys
    import near
    if near.VALUE:
        print(os.environ["NAME"], repr(sys.stdin.read()), os.getcwd())
    with open(os.environ["GRAMPUS_OUTPUT"], "w") as file:
        json.dump({"n": near.VALUE}, file)
"""


@pytest.mark.skipif(not shutil.which("bash"), reason="there is no bash")
@pytest.mark.parametrize(
    ("line", "name"),
    [
        ("", "$0"),
        ("", "{{ params.none | lower }}$0"),
        ("#!/usr/bin/env bash", "$0"),
        ("#!/bin/bash\nset -euo pipefail", "${BASH_SOURCE[0]}"),
        ("#!/bin/bash -u", "{{ params.none }}${BASH_SOURCE[0]}"),
    ],
)
def test_a_script_that_goes_to_its_own_folder_stays(bench: Bench, line: str, name: str) -> None:
    done = bench.run(
        Shell(f'{line}\ncd "$(dirname "{name}")"; pwd'), {"none": ""}, direct=name == "$0"
    )
    assert (done.stdout, done.stderr) == (f"{bench.bundle}\n", "")


def test_python_runs_a_script_that_imports_from_the_bundle(bench: Bench) -> None:
    bench.module("near", "VALUE = 5\n")
    done = bench.run(Shell(PYTHON), {"x": "it's"}, env={"NAME": "{{ params.x }}"})
    assert done.stdout == f"it's '' {bench.bundle}\n", done.stderr
    assert done.value == {"n": 5}


POOL = """#!/usr/bin/env python3
import multiprocessing, os
def square(n): return n * n
if __name__ == "__main__":
    with multiprocessing.get_context("spawn").Pool(1) as pool:
        print(pool.map(square, [3]), os.path.basename(__file__))
"""


def test_a_script_has_a_name_that_processes_find_which_it_starts(bench: Bench) -> None:
    done = bench.run(Shell(POOL))
    assert (done.stdout, done.stderr) == ("[9] .script\n", "")


@pytest.mark.skipif(not shutil.which("node"), reason="there is no node")
def test_node_runs_a_script(bench: Bench, capfd: pytest.CaptureFixture[str]) -> None:
    assert bench.run(Shell("#!/usr/bin/env node\nconsole.log(1 + 1)")).stdout == "2\n"
    node.local()
    assert capfd.readouterr().out == "3\n"


@workflow
def node():
    shell("#!/usr/bin/env node\nconsole.log(1 + 2)")


def test_a_program_that_is_not_there_is_one_error(bench: Bench) -> None:
    done = bench.run(Shell("#!/no/such/ruby\nputs 1"))
    assert done.exit == 1
    assert done.error.error == (
        "cannot start '/no/such/ruby', which the first line names: No such file or directory"
    )
    assert len(done.stderr.splitlines()) == 1


def test_a_command_may_be_longer_than_an_argument(bench: Bench) -> None:
    text = "é" * 70_000
    for value in ("{{ params.x }}", "{{ params.x | lower }}"):
        done = bench.run(Shell(f"printf %s {value}; read line; echo $?"), {"x": text})
        assert done.stdout == text + "1\n", done.stderr


def test_a_variable_may_not_and_it_is_said_what_to_do(bench: Bench) -> None:
    env = {"X": "{{ params.x }}"}
    with pytest.raises(TaskFailure, match=r"env\.X has 140,002 bytes .* write the value to a file"):
        bench.run(Shell("echo"), {"x": "x" * 140_000}, env=env)
    done = bench.run(Shell("echo {{ 1 + 1 }}"), {"x": "x" * 140_000}, env=env)
    assert "pass its path" in done.error.error


@workflow
def scripts(x: str = "a"):
    shell(f"#!{sys.executable}\nimport os\nprint(os.environ['X'])", env={"X": "{{ params.x }}"})
    shell("printf %s {{ params.x * 70000 }} | wc -c")


def test_a_local_run_does_the_same(capfd: pytest.CaptureFixture[str]) -> None:
    before = os.listdir("/proc/self/fd")
    scripts.local(x="ab")
    assert capfd.readouterr().out.split() == ["ab", "140000"]
    assert os.listdir("/proc/self/fd") == before


@workflow
def silent():
    nothing = shell("true", name="nothing")
    shell("echo seen={{ tasks.nothing.output }} > $GRAMPUS_OUTPUT", name="reader", after=[nothing])


def test_in_a_local_run_too_the_output_of_a_shell_task_may_have_no_fields() -> None:
    assert silent.local().outputs == {"nothing": {}, "reader": {"seen": "{}"}}
