"""`| int` and `| float` don't invent a zero in silence where a server renders them."""

import pytest

from grampus.sdk.loading.load import load

YAML = """workflow: w
params:
  day: {type: int, default: "{{ VALUE }}"}
schedule:
  daily: {cron: "0 6 * * *", params: {day: "{{ VALUE }}"}}
tasks: {a: {shell: "echo {{ params.day }}"}}
"""
PYTHON = """from grampus import shell, template, workflow
@workflow
def w(day: int = template("{{ VALUE }}")):
    shell("true")
"""


@pytest.mark.parametrize(
    ("name", "text", "fields"),
    [
        ("w.yaml", YAML, ["params.day", "schedule.daily.params.day"]),
        ("tick_default.py", PYTHON, ["params.day"]),
    ],
    ids=["yaml", "python"],
)
@pytest.mark.parametrize(
    ("value", "warns"),
    [
        ("tick.date | int", True),
        ("[tick.date] | map('float') | first | int", True),
        ("tick.date | int(0)", False),
        ("tick.date | replace('-', '') | int", False),
    ],
)
def test_publishing_warns_about_templates_of_the_tick(tmp_path, name, text, fields, value, warns):
    (tmp_path / name).write_text(text.replace("VALUE", value))
    [loaded] = load(tmp_path / name)
    assert [note.field for note in loaded.notes] == fields * warns
    assert all(note.line and "with 0" in note.message for note in loaded.notes)
