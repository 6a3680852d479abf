"""Tests workflow files in the encodings and with the mistakes that occur: they give the same
workflow, or a message that says what to type."""

from __future__ import annotations

from pathlib import Path

import pytest

from grampus.domain.workflow import Http, Param, Shell, Workflow
from grampus.errors import InvalidInput
from grampus.sdk.loading.load import load
from grampus.sdk.loading.yaml.file import read_yaml
from grampus.tasks.kinds.shell import argv

YAML = """\
workflow: saved
description: Größe
tasks:
  first:
    shell: |
      cd /tmp
      echo done
"""
PYTHON = """\
from grampus import shell, workflow

@workflow
def saved():
    '''Größe'''
    shell('''cd /tmp
echo done
''', name="first")
"""
JSON = """\
{
\t"workflow": "saved", "description": "Gr\\u00f6\\u00dfe",
\t"tasks": {"first": {"shell": "cd \\/tmp\\necho done\\n"}}
}"""


def read(text: str) -> Workflow:
    (declared,), problems = read_yaml(text, "f.yaml")
    assert [str(problem) for problem in problems] == []
    return declared.workflow


def wrong(text: str) -> list[str]:
    return [str(problem) for problem in read_yaml(text, "f.yaml")[1]]


@pytest.mark.parametrize("end", ["\n", "\r\n", "\r"])
@pytest.mark.parametrize(
    ("name", "text", "encodings"),
    [
        ("f.yaml", YAML, ["utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be"]),
        ("f.YAML", YAML, ["utf-8"]),
        ("f.Yml", JSON, ["utf-8", "utf-8-sig", "utf-16"]),
        ("f.py", PYTHON, ["utf-8", "utf-8-sig"]),
        ("f.py", "# -*- coding: cp1252 -*-\n" + PYTHON, ["cp1252"]),
    ],
)
def test_each_way_to_save_a_file_gives_the_same_workflow(
    tmp_path: Path, end: str, name: str, text: str, encodings: list[str]
) -> None:
    if "coding:" in text and end == "\r":
        pytest.skip("Python's tokenizer finds no `coding` without a line feed")
    for encoding in encodings:
        path = tmp_path / name
        path.write_bytes(text.replace("\n", end).encode(encoding))
        for place in (path, tmp_path):  # Loaded as a single file, and with its folder.
            (loaded,) = load(place)
            assert loaded.workflow.description == "Größe"
            (task,) = loaded.workflow.tasks
            assert task.action == Shell("cd /tmp\necho done\n")


def test_a_command_has_the_line_ends_that_shells_know(tmp_path: Path) -> None:
    escaped = read('{"workflow": "w", "tasks": {"a": {"shell": "cd /tmp\\r\\npwd\\r\\n"}}}')
    text = (
        "from grampus import shell, workflow\n@workflow\ndef w(): shell('cd /tmp\\r\\npwd\\r\\n')"
    )
    (tmp_path / "f.py").write_text(text)
    (loaded,) = load(tmp_path / "f.py")
    for found in (escaped, loaded.workflow):
        # The declaration keeps the line ends. They are converted when the shell starts.
        assert found.tasks[0].action == Shell("cd /tmp\r\npwd\r\n")
        assert argv("cd /tmp\r\npwd\r\n") == argv("cd /tmp\npwd\n")


def test_a_python_file_that_workers_cannot_import_is_refused(tmp_path: Path) -> None:
    (tmp_path / "f.PY").write_text(PYTHON)
    with pytest.raises(InvalidInput, match=r"Python imports files that end with \.py"):
        load(tmp_path / "f.PY")


def test_where_text_is_wanted_it_is_the_text_that_was_written() -> None:
    found = read("""\
workflow: versions
description: 3.10
params:
  version: {type: str, default: 3.10}
  commit: {type: str, default: 1234e56}
  price: {type: decimal, default: 1.50}
  untyped: 3.10
defaults: {env: {BASE: 1.20}}
tasks:
  8080: {shell: true}
  t:
    http: {url: "http://x", headers: {X-API-Version: 1.10}, body: 007.0}
    env: {PYTHON: 3.10, RATE: 1e3, ZIP: 01234, ON: True, OFF: no, EMPTY: , DAY: 2026-01-02}
    group: 1.0
""".replace("8080:", "s:"))  # fmt: skip
    assert found.description == "3.10"
    assert found.params == (
        Param("version", "str", "3.10"),
        Param("commit", "str", "1234e56"),
        Param("price", "decimal", "1.50"),
        Param("untyped", "float", 3.1),
    )
    first, second = found.tasks
    assert first.action == Shell("true")
    assert second.action == Http("http://x", headers={"X-API-Version": "1.10"}, body="007.0")
    assert second.group == "1.0"
    assert second.env == {
        **{"BASE": "1.20", "PYTHON": "3.10", "RATE": "1e3", "ZIP": "01234"},
        **{"ON": "True", "OFF": "no", "EMPTY": "", "DAY": "2026-01-02"},
    }


@pytest.mark.parametrize("value", ["null", "~"])
def test_null_is_no_text(value: str) -> None:
    (problem,) = wrong(f"workflow: w\ntasks:\n  a: {{shell: env, env: {{A: {value}}}}}\n")
    assert "f.yaml:3: tasks.a.env: cannot be used" in problem
    assert "in quotes if it is empty or `null`" in problem


@pytest.mark.parametrize(
    ("param", "told"),
    [
        ("3.10", "`3.10` is the number 3.1; if you mean a string, put it in quotes"),
        (
            "{default: 1.0e3}",
            "`1.0e3` is the number 1000.0; if you mean a string, put it in quotes",
        ),
        ("date", "`date` is the default here, a string; to declare the type: {type: date}"),
        ("json", None),
        ("[date]", None),
        ("{default: date}", None),
        ("3.1", None),
        ("'3.10'", None),
        ("{type: float, default: 3.10}", None),
        ("{type: str, default: 3.10}", None),
    ],
)
def test_a_default_that_may_be_meant_otherwise_is_noted(
    tmp_path: Path, param: str, told: str | None
) -> None:
    file = tmp_path / "w.yaml"
    file.write_text(f"workflow: w\nparams:\n  version: {param}\ntasks: {{a: {{sleep: 1}}}}\n")
    for path in (file, tmp_path):
        (loaded,) = load(path)
        assert [note.message for note in loaded.notes] == ([told] if told else [])
        assert all(note.line == 3 for note in loaded.notes)


def test_typed_values_stay_what_they_are() -> None:
    found = read(
        "workflow: w\ntasks: {a: {python: {call: 'm:f', args: {n: 3.10, on: true, x: null}}}}"
    )
    assert found.tasks[0].action.args == {"n": 3.1, "on": True, "x": None}  # type: ignore[union-attr]


@pytest.mark.parametrize("value", ["12345678901234567890", "[1, 12345678901234567890]"])
def test_a_param_past_64_bits_is_told(value: str) -> None:
    (problem,) = wrong(f"workflow: w\nparams:\n  account: {value}\ntasks: {{a: {{sleep: 1}}}}\n")
    assert problem.startswith("f.yaml:3: params.account: cannot be used (found ")
    assert "64 bits" in problem


def test_merge_keys_take_over_fields() -> None:
    found = read("""\
workflow: merge
x-slow: &slow {timeout: 1h, env: {A: 1.10}}
tasks:
  fetch: &often
    shell: echo fetch
    retry: 2
    timeout: 5m
  load:
    shell: echo load
    <<: *often
  last:
    <<: [*slow, *often]
    shell: echo last
""")
    assert [task.retry.max for task in found.tasks] == [2, 2, 2]
    assert [task.timeout for task in found.tasks] == [300_000, 300_000, 3_600_000]
    assert [task.action for task in found.tasks] == [
        Shell("echo fetch"), Shell("echo load"), Shell("echo last")
    ]  # fmt: skip
    assert found.tasks[2].env == {"A": "1.10"}
    assert "`<<` takes over the fields of another object" in wrong("workflow: w\n<<: often")[0]


QUOTES = "put quotes around a string "
MISTAKES = [
    # The text of a workflow, the line of the mistake, and the message.
    ("schedule: */5 * * * *", 2, QUOTES + 'that begins with `*`: "*/5 * * * *"'),
    ("include: *.csv", 2, QUOTES + 'that begins with `*`: "*.csv"'),
    ("include:\n  - *.csv", 3, QUOTES + "that begins with `*`"),
    ("params:\n  day: {{ tick.date }}", 3, QUOTES + 'with {{ }}: "{{ tick.date }}"'),
    ("params:\n  day: {{ tick.date }} UTC", 3, QUOTES + "with {{ }}"),
    ("description: {% if x %}", 2, QUOTES + "with {% %}"),
    ("description: Note: this", 2, QUOTES + 'with a colon and a space: "Note: this"'),
    ("description: @home", 2, QUOTES + 'that begins with `@`: "@home"'),
    ("description: %h", 2, QUOTES + "that begins with `%`"),
    ("description: `date`", 2, QUOTES + "that begins with a backtick"),
    ("description: ! not this", 2, QUOTES + "that begins with `!`"),
    ("description: > file", 2, QUOTES + "that begins with `>`"),
    ("description: [a] b", 2, QUOTES + 'that begins with `[`: "[a] b"'),
    (
        "schedule: {cron: 0 6 * * 1,2}",
        2,
        "schedule.2: has no value: the comma before it ends a string",
    ),
    ("description: |\n  a\n\tb", 4, "the line is indented with a tab: use spaces"),
    ("Params: {a: 1}", 2, "unknown field `Params` (did you mean `params`?)"),
    ("schedule: “0 6 * * *”", 2, 'it has U+201C (left double quotation mark): type " in its place'),
    ("params:\n\tday: x", 3, "the line is indented with a tab: use spaces"),
    ("params:\n    a: 1\n  b: 2", 4, "the line is indented by 2 spaces, unlike any line above"),
    ("on_failure: stop\n  overlap: skip", 3, "is indented deeper than line 2"),
    ("description:x", 2, "a space is missing after `description:`"),
    ('description: "x\ntimeout: 5m', 2, "the quote that opens on this line is never closed"),
    (
        'description: "x\ngroup: "y"',
        2,
        "the quote that opens on this line is not closed until line 3",
    ),
    ("description: 'it's me'", 2, "a quote within single quotes ends them"),
    ('description: "$HOME"/x', 2, """: '"$HOME"/x'"""),
    ('description: "\\d"', 2, "a backslash begins an escape in double quotes"),
    ("params: {a: 1, b: 2\ntimeout: 5m", 2, "after the `{` of this line a comma is missing"),
    ("params: {a: 1}\nparams: {b: 1}", 3, "`params` is given twice (first in line 2)"),
    ("description:\u00a0x", 2, "after `description:` comes U+00A0 (no-break space): type a space"),
    ("\u200bdescription: x", 2, "has U+200B (zero width space): remove it"),
    ("<<<<<<< HEAD\ndescription: x", 2, "remove this line: it is a mark of a merge conflict"),
    ("```\ndescription: x", 2, "remove this line: it is a mark of Markdown"),
]


@pytest.mark.parametrize(("text", "line", "expected"), MISTAKES)
def test_a_mistake_of_yaml_says_what_to_type(text: str, line: int, expected: str) -> None:
    (problem,) = wrong(f"workflow: w\n{text}\ntasks: {{a: {{sleep: 1}}}}\n")
    assert problem.startswith(f"f.yaml:{line}: ")
    assert expected in problem


def test_a_shell_text_that_a_comment_cuts_is_told() -> None:
    text = 'workflow: w\ntasks:\n  a:\n    shell: echo "colour #fff"\n'
    assert "` #` begins a comment, within quotes too" in wrong(text)[0]
    assert read(text.replace('"colour #fff"', "colour  # white")).tasks[0].action == Shell(
        "echo colour"
    )


def test_a_comma_cuts_no_text_in_silence() -> None:
    cut = "workflow: w\ntasks: {a: {shell: x, env: {LIST: a,b}}}\n"
    assert wrong(cut) == [
        "f.yaml:2: tasks.a.env.b: has no value: the comma before it ends a string, unless the"
        " string is quoted"
    ]
    bare = read(
        "workflow: w\nparams: {region, top: 3}\ntasks: {a: {python: {call: 'm:f', args: {x}}}}"
    )
    assert bare.params[0] == Param("region", required=True)
    assert bare.tasks[0].action.args == {"x": None}  # type: ignore[union-attr]


@pytest.mark.parametrize("action", ["sql: {statement: SELECT 1", "http: {url: /a"])
def test_a_url_in_place_of_a_connection_is_not_repeated(action):
    task = f"{action}, connection: 'https://app:hunter2@db/x'}}"
    (problem,) = wrong(f"workflow: w\ntasks:\n  a:\n    {task}\n")
    assert "connection put" in problem
    assert "hunter2" not in problem
