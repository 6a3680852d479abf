"""Tasks that say "not yet", as users write them, and in the process of an attempt."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

from grampus import NotYet, shell, task, wait, workflow
from grampus.domain.definition.polling import NOT_YET_EXIT
from grampus.domain.workflow import Python, Shell, Task, Wait
from grampus.sdk.loading.yaml.dump import dump
from grampus.sdk.loading.yaml.file import read_yaml
from grampus.sdk.local import run_local
from grampus.tasks.kinds.wait import StillGrows, argv, path_in
from grampus.tasks.kinds.wait import run as look_for_file
from grampus.tasks.results.output import TaskOutput, read_output
from grampus.tasks.spec import Spec, encode_spec

looks = []


@task(poll="1s", timeout="1h")
def parts(needed: int) -> int:
    looks.append(needed)
    if len(looks) < needed:
        raise NotYet(f"{len(looks)} of {needed} parts")
    return len(looks)


@workflow
def only_parts(needed: int = 2) -> None:
    parts(needed)


@workflow
def intake(needed: int = 2) -> None:
    parts(needed)
    shell("test -e flag || exit 75", name="flag", poll="5m")


def test_python_and_yaml_declare_the_same() -> None:
    first, second = intake.trace().workflow.tasks
    assert (first.poll, first.timeout, second.poll) == (1_000, 3_600_000, 300_000)
    text = "workflow: w\ntasks:\n  flag: {shell: 'test -e flag || exit 75', poll: 5m}"
    (declared,), problems = read_yaml(text, "w.yaml")
    assert problems == []
    assert declared.workflow.tasks == (
        Task("flag", Shell("test -e flag || exit 75"), poll=300_000),
    )
    assert read_yaml(dump(declared.workflow), "w.yaml")[0][0].workflow == declared.workflow


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ("http: {url: 'http://a'}, poll: 30s", "is for shell and python tasks only"),
        ("shell: x, poll: 2d", "out of range (found 2d; allowed: 1s to 1d)"),
        ("wait: {after: load}, map: [1, 2]", "write a wait for each workflow"),
    ],
)
def test_refuses_what_cannot_poll(fields: str, expected: str) -> None:
    _, problems = read_yaml(f"workflow: w\ntasks: {{a: {{{fields}}}}}", "w.yaml")
    assert expected in "\n".join(map(str, problems))


def test_a_local_run_looks_again(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    looks.clear()
    monkeypatch.setattr("time.sleep", lambda seconds: (tmp_path / "flag").touch())
    run = only_parts.local(needed=3)
    assert (run.outputs, run.attempts) == ({"parts": 3}, {"parts": 1})
    (tmp_path / "flag").unlink()
    text = "workflow: w\ntasks:\n  flag: {shell: 'test -e flag || exit 75', poll: 5m}"
    traced = SimpleNamespace(
        workflow=read_yaml(text, "w.yaml")[0][0].workflow, functions={}, problems=()
    )
    flow = SimpleNamespace(source=tmp_path / "w.yaml", trace=lambda: traced)
    assert run_local(flow, {}).states == {"flag": "SUCCEEDED"}


def test_a_wait_is_the_same_in_python_and_yaml() -> None:
    text = """
workflow: arrivals
params: {at: {type: str, default: "06:00"}}
tasks:
  wait: {wait: {file: '/in/{{ tick.end | strftime("%Y%m") }}.csv'}, timeout: 6h}
  wait_2: {wait: {until: "{{ params.at }}"}, after: wait}
  wait_3: {wait: {after: load/orders, tick: -4h}}
  wait_4: {wait: {after: arrivals, tick: previous}}
"""
    (declared,), problems = read_yaml(text, "w.yaml")
    assert problems == []
    traced = arrivals.trace()
    assert traced.problems == ()
    assert traced.workflow.tasks == declared.workflow.tasks
    assert read_yaml(dump(declared.workflow), "w.yaml")[0][0].workflow == declared.workflow


@workflow
def arrivals(at: str = "06:00") -> None:
    file = wait(file='/in/{{ tick.end | strftime("%Y%m") }}.csv', timeout="6h")
    wait(until=at, after=[file])
    wait(after="load/orders", tick="-4h")
    wait(after="arrivals", tick="previous")


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ("{}", "waits for one thing (found neither; allowed: `file`, `until` or `after`)"),
        ("{file: /a, until: '06:00'}", "found file and until"),
        ("{file: in/a.csv}", "has to be an absolute path"),
        ("{until: '{{ tick.start }}'}", "cannot use `tick.start`: compute the time in a param"),
        ("{until: tomorrow}", "write a time of day such as 06:00"),
        ("{until: '{{ tick.end | shift(\"1h\") }}'}", "compute it in a param"),
        ("{file: /a}, retry: 2", "a wait takes no retry"),
        ("{until: '06:00'}, poll: 30s", "is for tasks that poll for something themselves"),
        ("{after: load, until: '06:00'}", "found until and after"),
        ("{after: a/b/c}", "is neither a workflow nor one of its tasks"),
        ("{after: load, tick: soon}", "'soon' is not a tick: write -4h, -1d, previous or all"),
        ("{until: '06:00', tick: -4h}", "is for a wait with `after`"),
        ("{after: w/a}", "waits for its own run: to wait for the previous one, use `tick: prev"),
    ],
)
def test_refuses_a_wait_that_cannot_end(fields: str, expected: str) -> None:
    _, problems = read_yaml(f"workflow: w\ntasks: {{a: {{wait: {fields}}}}}", "w.yaml")
    assert expected in "\n".join(map(str, problems))


def test_a_file_counts_when_its_size_has_not_changed(tmp_path: Path) -> None:
    path, action = tmp_path / "a.csv", Wait(file=str(tmp_path / "{{ params.name }}.csv"))
    scope = {"params": {"name": "a"}}

    with pytest.raises(NotYet, match=f"^no {path}$") as missing:
        look_for_file(action, scope, "")
    path.write_text("1")
    with pytest.raises(
        StillGrows, match=r"has 1 bytes, last changed .*, and may still grow"
    ) as first:
        look_for_file(action, scope, str(missing.value))
    path.write_text("12")
    with pytest.raises(StillGrows, match="has 2 bytes") as second:
        look_for_file(action, scope, str(first.value))
    assert look_for_file(action, scope, str(second.value)) == str(path)


@pytest.mark.parametrize("name", ["a.csv", 'a "b"\\ é 𝄞: 1.csv'])
def test_each_look_is_a_small_program(tmp_path: Path, name: str) -> None:
    path, output, seen = tmp_path / name, tmp_path / "output", ""

    def look() -> tuple[int, object]:
        output.unlink(missing_ok=True)
        done = subprocess.run(argv(str(path), seen), env={"GRAMPUS_OUTPUT": str(output)})
        with output.open("rb") as file:
            return done.returncode, read_output(file, shell=False)

    for exception, text in ("NotYet", f"no {path}"), ("StillGrows", f"{path} has 0 bytes, last"):
        code, error = look()
        assert (code, error.exception) == (NOT_YET_EXIT, (exception, "NotYet", "Exception"))
        seen = error.error
        assert seen.startswith(text)
        assert path_in(seen) == str(path)
        if not path.exists():
            path.touch()
    code, found = look()
    assert code == 0
    assert isinstance(found, TaskOutput)
    assert json.loads(output.read_bytes()[found.offset :]) == str(path)


@pytest.mark.parametrize("poll", [None, 1_000])
def test_an_attempt_says_not_yet_by_its_exit_code(tmp_path: Path, poll: int | None) -> None:
    (tmp_path / "m.py").write_text("import grampus\ndef f():\n    raise grampus.NotYet('1 of 2')\n")
    spec = Spec(
        run="r", workflow="w", version=1, task=Task("a", Python("m:f"), poll=poll), attempt=1,
        fencing_token=1, params={}, tick=0, tz="UTC", bundle=str(tmp_path), inputs={},
    )  # fmt: skip
    (tmp_path / "spec").write_bytes(encode_spec(spec))
    files = {"GRAMPUS_SPEC": str(tmp_path / "spec"), "GRAMPUS_OUTPUT": str(tmp_path / "output")}
    command = [
        sys.executable,
        "-c",
        "from grampus.tasks.runner import main; raise SystemExit(main())",
    ]
    done = subprocess.run(command, env=files, cwd=tmp_path, capture_output=True, text=True,
    )  # fmt: skip
    assert done.returncode == (1 if poll is None else NOT_YET_EXIT)
    error = json.loads((tmp_path / "output").read_bytes().partition(b"\n")[2])["error"]
    assert error == ("1 of 2" if poll else "NotYet: 1 of 2: only a task with `poll` checks again")
    assert "Traceback" not in done.stderr
