"""How tasks depend on the end of others, in Python and in YAML: both give the same workflow, also
when it was printed and read again, and what could never work is refused."""

from __future__ import annotations

from typing import Any

import pytest

from grampus import either, ended, failed, http, shell, sleep, state, task, workflow
from grampus.domain.workflow import Python, Task, Workflow
from grampus.errors import UsageError
from grampus.sdk.loading.yaml.dump import dump, equal_but_bundle
from grampus.sdk.loading.yaml.file import read_yaml


@task
def count() -> int:
    return 3


@task
def train(rows: int) -> str:
    return "new"


@task
def publish(model: str, note: str = "") -> None:
    pass


def read(text: str) -> Workflow:
    (declared,), problems = read_yaml(text, "f.yaml")
    assert not problems
    return declared.workflow


def wrong(tasks: str) -> list[str]:
    found = read_yaml(f"workflow: w\nparams: {{n: 3}}\ntasks:\n{tasks}", "f.yaml")[1]
    return [f"{problem.field}: {problem.message}" for problem in found]


def traced(function: Any) -> Workflow:
    found = workflow(function).trace()
    assert found.problems == ()
    assert equal_but_bundle(read(dump(found.workflow)), found.workflow)
    return found.workflow


def refused(function: Any) -> list[str]:
    return [problem.message for problem in workflow(name="w")(function).trace().problems]


def test_python_and_yaml_say_the_same() -> None:
    def w(full: bool = False) -> None:
        rows = count()
        new = train.options(when=(rows > 1000) | full)(rows)
        old = shell("restore", name="old", optional=True)
        publish(either(new, old))  # type: ignore[arg-type]
        sleep(1, name="pause", after=either("train", old))
        shell("mail {{ tasks.train.state }}", name="mail", after=[failed(new), ended(old, rows)])
        publish.options(name="tell", after=ended(new), when=state(new) != "SKIPPED")(
            "x", state(new)
        )
        shell("drop", name="drop", cleanup=rows)

    text = f"""
workflow: w
params: {{full: false}}
tasks:
  count: {{python: "{__name__}:count"}}
  train:
    python: {{call: "{__name__}:train", args: {{rows: "{{{{ tasks.count.output }}}}"}}}}
    when: "{{{{ tasks.count.output > 1000 or params.full }}}}"
  old: {{shell: restore, optional: true}}
  publish:
    python:
      call: "{__name__}:publish"
      args: {{model: "{{{{ either(tasks.train.output, tasks.old.output) }}}}"}}
  pause: {{sleep: 1s, after: {{either: [old, train]}}}}
  mail:
    shell: "mail {{{{ tasks.train.state }}}}"
    after: [{{failed: train}}, {{ended: old}}, {{ended: count}}]
  tell:
    python: {{call: "{__name__}:publish", args: {{model: x, note: "{{{{ tasks.train.state }}}}"}}}}
    after: {{ended: train}}
    when: '{{{{ tasks.train.state != "SKIPPED" }}}}'
  drop: {{shell: drop, cleanup: count}}
"""
    python, yaml = traced(w), read(text)
    assert equal_but_bundle(python, yaml)
    by_name = {task.name: task for task in python.tasks}
    assert by_name["publish"].either == (("train", "old"),)
    assert by_name["publish"].after == ()
    assert by_name["mail"].ended == (("count", "old"),)
    assert by_name["train"].after == ("count",)


COUNT = "tasks.count.output"
#: Conditions of a workflow function, and their expressions.
CONDITIONS: list[tuple[Any, str]] = [
    (lambda rows, day: rows > 5, f"{COUNT} > 5"),
    (lambda rows, day: 0.5 < rows.share, f"{COUNT}.share > 0.5"),
    (lambda rows, day: rows == None, f"{COUNT} == none"),  # noqa: E711
    (lambda rows, day: day != 'a "b" }}', 'params.day != "a \\"b\\" }}"'),
    (lambda rows, day: rows >= day, f"{COUNT} >= params.day"),
    (lambda rows, day: rows == ["a", day], f'{COUNT} == ["a", params.day]'),
    (lambda rows, day: ~rows, f"not {COUNT}"),
    (
        lambda rows, day: (rows > 1) & (rows < 3) & day,
        f"{COUNT} > 1 and {COUNT} < 3 and params.day",
    ),
    (lambda rows, day: ~((rows > 1) | day), f"not ({COUNT} > 1 or params.day)"),
    (lambda rows, day: day & ((rows < 3) | day), f"params.day and ({COUNT} < 3 or params.day)"),
]


def test_comparisons_become_expressions() -> None:
    def w(day: bool) -> None:
        rows = shell("true", name="count")
        for make, _ in CONDITIONS:
            sleep(1, when=make(rows, day))

    whens = [task.when for task in traced(w).tasks[1:]]
    assert whens == [f"{{{{ {text} }}}}" for _, text in CONDITIONS]


MISUSES: list[tuple[Any, str]] = [
    (lambda rows: 0 < rows < count(), "`tasks.count.output > 0` cannot decide an `if`"),
    (lambda rows: rows and sleep(1), "`tasks.count.output` cannot decide an `if`"),
    (lambda rows: sleep(1, when=rows > 1 & rows), "join conditions, each in parentheses"),
    (lambda rows: sleep(1, when=(rows > 1) == True), "a condition cannot be compared"),  # noqa: E712
    (lambda rows: rows > {1, object()}, "type object can't be stored"),
    (
        lambda rows: http("http://x", json=rows > 1),
        "a condition is not a value: it is for the option `when`",
    ),
    (lambda rows: train(failed(rows)), "failed() is not a value: it is for the option `after`"),
    (lambda rows: sleep(1, when=True), "cannot be used"),
    (lambda rows: sleep(1, when="rows > 1"), 'is not a condition: write "{{ rows > 1 }}"'),
    (lambda rows: sleep(1, cleanup=[rows]), "cannot be cleaned up"),
    (lambda rows: sleep(1, cleanup=either(rows, "sleep")), "cannot be cleaned up"),
    (lambda rows: train(either(rows, 3)), "either() is for tasks"),
    (lambda rows: train(either()), "either() needs tasks"),
    (lambda rows: sleep(1, after=failed()), "failed() needs tasks"),
    (lambda rows: train.options(cleanup=rows), "train.options(...) adds no task: call what it"),
    (lambda rows: [*state(rows)], "the state of a task cannot be iterated"),
    (lambda rows: sleep(1, after=[rows, failed(rows)]), "names `count` in two ways"),
]


@pytest.mark.parametrize(("use", "message"), MISUSES)
def test_a_misuse_says_what_to_write(use: Any, message: str) -> None:
    (found,) = refused(lambda: use(count()))
    assert message in found


def test_the_words_are_for_workflow_functions() -> None:
    for word in (either, failed, ended, state):
        with pytest.raises(UsageError, match="call it inside a function with"):
            word("load")


LOAD = '  load: {shell: "true"}\n  clean: {shell: "true", after: load}\n'
OLD = '  old: {shell: "true", after: {failed: load}}\n'
ENRICH = '  enrich: {shell: "true", optional: true}\n'
REFUSED = [
    (
        '  ok: {approve: Ready, optional: true}\n  keep: {shell: "true", after: {failed: ok}}\n'
        '  tell: {shell: "true", after: {either: [ok, keep]}}',
        "tell.after: keep runs only if ok fails, but a no skips an optional approval: give the task"
        " that handles it `after: {ended: ok}` and `when: \"{{ tasks.ok.state == 'SKIPPED' }}\"`",
    ),
    (
        OLD + '  publish: {shell: "true", after: {either: [load, old]}}',
        "publish.after: old runs only if load fails, and then publish cannot run: make load"
        " optional",
    ),
    (
        OLD + '  publish: {shell: "true", after: [load, old]}',
        "publish.after: old runs only if load fails, and then publish cannot run: write `after:"
        " {either: [load, old]}`, and make load optional",
    ),
    (
        OLD + '  publish: {shell: "true", after: {either: [clean, old]}}',
        "publish.after: old runs only if load fails, and then publish cannot run, because it needs"
        " clean: write `after: {ended: [clean, old]}`",
    ),
    (
        '  never: {shell: "true", after: [clean, {failed: load}]}',
        "never.after: can never run: it runs only if load fails, and it needs clean, which does"
        " not succeed then",
    ),
    (
        ENRICH + '  publish: {shell: "echo {{ tasks.enrich.output.rows }}"}',
        "publish.shell: uses the output of `enrich`, which is optional and may have none: provide"
        " a fallback with either(...) or | default(...)",
    ),
    (
        '  a: {shell: "true", when: tasks.load.output.rows == 0}',
        'a.when: is not a condition: write "{{ tasks.load.output.rows == 0 }}"',
    ),
    (
        '  a: {shell: "true", when: "${{ params.n }}"}',
        'a.when: is not a condition: write "{{ params.n }}"',
    ),
    ('  a: {shell: "true", when: "{{ params.n }}!"}', "a.when: is not a condition"),
    (
        '  a: {shell: "true", when: "{{ tasks.load.output.rows }} > 3"}',
        'a.when: is not a condition: write "{{ tasks.load.output.rows > 3 }}"',
    ),
    (
        "  a: {shell: \"true\", when: \"'{{ params.n }}' == 'x'\"}",
        "a.when: is not a condition",
    ),
    (
        '  a: {shell: "true", when: "{{ params.n = 3 }}"}',
        "a.when: `=` compares nothing: write `==`",
    ),
    (
        '  a: {shell: "echo {{ tasks.load.state }}"}',
        "a.shell: uses the state of `load`, which can only be SUCCEEDED here: wait for it with"
        " `after: {ended: load}`",
    ),
    (
        '  a: {shell: "true", after: load, cleanup: load}',
        "a.after: names `load` in two ways, by `after` and by `cleanup`: leave one of them out",
    ),
    (
        '  a: {shell: "true", after: b}\n  b: {shell: "true", cleanup: a}',
        "a.after: these tasks wait for each other: a → b → a",
    ),
    (
        '  a: {shell: "true", cleanup: laod}',
        "a.cleanup: unknown task `laod` (did you mean `load`?)",
    ),
    (
        '  a: {shell: "true", after: {all_done: load}}',
        "a.after: unknown word `all_done` (here it is `ended`)",
    ),
    ('  a: {shell: "true", after: {failed: []}}', "a.after: `failed` names no task"),
    (
        '  a: {shell: "echo {{ either(tasks.load.output, 3) }}"}',
        "a.shell: `either` chooses among outputs of tasks, as in either(tasks.train.output,"
        " tasks.reuse.output); for another value write `| default(...)` after it",
    ),
    (
        """  one: {shell: "true", when: "{{ params.n == 1 }}"}
  two: {shell: "true", when: "{{ params.n == 2 }}"}
  both: {shell: "true", after: [one, two]}
  next: {shell: "true", after: both}""",
        "both.after: one and two never both run, and both needs both: take the one that has run,"
        " with either(one, two), or in YAML `after: {either: [one, two]}`",
    ),
    (
        """  one: {shell: "true", when: "{{ params.n > 1 }}"}
  two: {shell: "true", when: "{{ params.n <= 1 }}", after: one}""",
        "two.when: is never true when one has run, which two needs",
    ),
    (
        '  a: {shell: "true", when: "{{ params.n > 1 and params.n < 1 }}"}',
        "a.when: can never be true",
    ),
    ('  a: {shell: "true", if: "x"}', "a.if: unknown field `if` (here it is `when`)"),
    (
        '  a: {shell: "true", failed: load}',
        "a.failed: belongs in `after`: write `after: {failed: NAME}`",
    ),
    (
        '  a: {shell: "true", after: "either(load, clean)"}',
        "a.after: is written as an object: `after: {either: [load, clean]}`",
    ),
    (
        '  a: {shell: "echo {{ tasks.load.output.rows }}", after: {failed: load}}',
        "a.shell: uses the output of `load`, which has none when it has failed: provide a fallback"
        " with either(...) or | default(...)",
    ),
    (
        """  a: {sleep: 1, after: {ended: load}, when: "{{ tasks.load.state == 'failed' }}"}""",
        "a.when: no task ends as 'failed' (did you mean `FAILED`?); it ends as SUCCEEDED, SKIPPED,"
        " FAILED, TIMED_OUT, CANCELLED, UPSTREAM_FAILED",
    ),
    (
        """  one: {shell: "true", when: "{{ params.n == 1 }}"}
  two: {shell: "echo {{ tasks.one.output | default('none') }}"}""",
        "two.shell: has a default for the output of one, but is skipped together with it: write"
        " `after: {ended: one}`, in Python after=ended(one)",
    ),
    (
        """  one: {wait: {file: /in/a.csv}, optional: true}
  two: {shell: "echo {{ tasks.one.output | default('none') }}"}""",
        "two.shell: has a default for the output of one, but is skipped together with it: write"
        " `after: {ended: one}`, in Python after=ended(one)",
    ),
]


@pytest.mark.parametrize(("tasks", "message"), REFUSED)
def test_what_could_never_work_is_refused(tasks: str, message: str) -> None:
    assert wrong(LOAD + tasks) == [f"tasks.{message}"]


@pytest.mark.parametrize(
    "use",
    [
        '{shell: "echo {{ tasks.enrich.output.rows | default(0) }} {{ tasks.enrich.state }}"}',
        '{shell: "echo {{ tasks.enrich.output if tasks.enrich.output is defined }}"}',
        '{shell: "echo {{ either(tasks.enrich.output, tasks.load.output) }}"}',
        '{shell: "true", after: enrich}',
        '{shell: "echo {{ tasks.enrich.output }}", after: {ended: enrich}}',
    ],
)
def test_a_missing_output_can_be_replaced(use: str) -> None:
    assert wrong(f"{LOAD}{ENRICH}  publish: {use}") == []


def test_a_value_may_be_chosen_from_what_is_waited_for_otherwise() -> None:
    found = read(
        "workflow: w\ntasks:\n  a: {sleep: 1}\n  b: {sleep: 1}\n"
        "  c: {python: {call: 'm:f', args: {x: '{{ either(tasks.b.output, tasks.a.output) }}'}},"
        " after: {ended: [b, a]}}"
    )
    args = {"x": "{{ either(tasks.b.output, tasks.a.output) }}"}
    assert found.tasks[2] == Task("c", Python("m:f", args), ended=(("a", "b"),), reuse="run")


def test_a_task_runs_for_each_element_of_a_list() -> None:
    def w(names: list[str]) -> None:
        loaded = train.options(name="load", max_parallel=8, max_failed=1).map(names)
        publish.options(name="use").map(range(2), loaded[0])
        shell("echo {{ item }}", map=["{{ params.names[0] }}", "b"], name="say")

    text = f"""
workflow: w
params: {{names: {{type: list}}}}
tasks:
  load:
    python: {{call: "{__name__}:train", args: {{rows: "{{{{ item }}}}"}}}}
    map: "{{{{ params.names }}}}"
    max_parallel: 8
    max_failed: 1
  use:
    python:
      call: "{__name__}:publish"
      args: {{model: "{{{{ item }}}}", note: "{{{{ tasks.load.output[0] }}}}"}}
    map: [0, 1]
  say: {{shell: "echo {{{{ item }}}}", map: ["{{{{ params.names[0] }}}}", b]}}
"""
    assert equal_but_bundle(traced(w), read(text))
    assert train.map([1, 2]) == ["new", "new"]


MAPS = [
    (
        '{shell: "echo {{ item }}"}',
        "a.shell: `item` is the element of a list: give the task a `map`",
    ),
    (
        '{shell: "true", map: tasks.load.output.files}',
        'a.map: is not a list: write "{{ tasks.load.output.files }}"',
    ),
    ('{shell: "true", map: a b}', "a.map: is not a list"),
    ('{shell: "true", map: 3}', "a.map: is not a list"),
    (
        '{shell: "true", map: [1], when: "{{ item > 1 }}"}',
        "a.when: `item` is not known yet: this is computed once, for the whole list",
    ),
    ('{shell: "true", map: [1], max_parallel: 1001}', "a.max_parallel: out of range"),
    ('{shell: "true", max_parallel: 2}', "a.max_parallel: is for tasks with `map`"),
]


@pytest.mark.parametrize(("task", "message"), MAPS)
def test_a_wrong_list_is_refused(task: str, message: str) -> None:
    assert wrong(f"{LOAD}  a: {task}") == [f"tasks.{message}"]


def test_an_element_in_single_braces_is_refused() -> None:
    (found,) = wrong(LOAD + '  a: {shell: "load { item }", map: [1]}')
    assert "`{ item }` has single braces" in found


def test_what_needs_an_optional_wait_is_skipped_with_it_and_needs_no_default() -> None:
    file = "  one: {wait: {file: /in/a.csv}, optional: true}\n"
    assert wrong(file + '  two: {shell: "echo {{ tasks.one.output }}"}') == []
    given = "{{ tasks.one.output | default('none') }}"
    assert wrong(file + f'  two: {{shell: "echo {given}", after: {{ended: one}}}}') == []
