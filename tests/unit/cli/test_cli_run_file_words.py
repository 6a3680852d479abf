"""A params file means what it does to PyYAML and `json`, or it is refused."""

import json

import pytest
import yaml

from grampus.cli.run.arguments import given_params, values_for
from grampus.cli.run.file_words import resolve_words
from grampus.domain.schedules.schedule_params import convert_value
from grampus.domain.workflow import Param, Schema, Workflow
from grampus.errors import InvalidInput

WORDS = (
    "no No NO yes on OFF y n true False null ~ 10_000 1_0.5 0x1F 0b11 010 0 -3 1:30 1:30.5 .inf"
    " -.inf .nan NaN Infinity 1.5 1. 1.0e+3 1.0e+999 01.5 'no' text _ 1.2.3"
).split()
WORDS += ["!!str 5", "!!str no"]
INT = Schema("int")


@pytest.fixture
def read(tmp_path, capsys):
    def read(text, type="json", name="p.yaml", **declared):
        (tmp_path / name).write_text(text)
        workflow = Workflow("w", (), (Param("p", type, **declared),))
        value = values_for(workflow, given_params([], [str(tmp_path / name)]))["p"]
        return repr(value), capsys.readouterr().err

    return read


def refusal(read, *arguments, **options):
    with pytest.raises(InvalidInput) as raised:
        read(*arguments, **options)
    return str(raised.value)


@pytest.mark.parametrize(
    "form", ["p: %s", "p: {a: [%s ]}", "p: {%s : 1}", "p: {a: &a {b: %s }, <<: *a}"]
)
def test_a_word_is_refused_exactly_if_pyyaml_reads_something_else(read, tmp_path, form):
    param, file = Param("p", "json"), tmp_path / "p.yaml"
    for word in WORDS:
        file.write_text(text := f"\n{form % word}")
        given = given_params([], [str(file)])["p"].value
        ours = repr(convert_value(param, resolve_words(param, given, lambda *_: None)))
        if ours == repr(yaml.safe_load(text)["p"]):
            assert read(text) == (ours, ""), word
        else:
            assert "p.yaml:2: p: " in refusal(read, text), word


def test_a_word_is_refused_or_means_what_it_does_to_json(read):
    for word in ("NaN", "Infinity", "-Infinity", "1e999"):
        assert "call float()" in refusal(read, f'{{"p": [{word}]}}', name="p.json")
    for word in ("1e-3", "1200.0", '"NaN"', '{"0": null}'):
        text = f'{{"p": [{word}]}}'
        assert read(text, name="p.json") == (repr(json.loads(text)["p"]), "")


@pytest.mark.parametrize(
    ("text", "declared", "expected"),
    [
        ("no", {"type": "str"}, "no"),
        ("no", {"choices": ("no", 1)}, "no"),
        ("08", {"type": "str"}, "08"),
        ("08", {"type": "int"}, 8),
        ("off", {"type": "bool"}, False),
        ("10_000", {"type": "int"}, 10_000),
        ("1200.0", {"type": "int"}, 1200),
        ("1200.0", {}, 1200.0),
        ("[1e3, 0x10, 1_000.0]", {"type": "list", "items": INT}, [1000, 16, 1000]),
        ("[1.10, on]", {"type": "list", "items": (Schema("str"), Schema("bool"))}, ["1.10", True]),
        ("{on: no}", {"type": "dict", "fields": (Param("on", "bool"),)}, {"on": False}),
        ("[1_0]", {"any_of": (INT, Schema("list", items=INT))}, [10]),
        ("[2026-01-02, 1e-3]", {}, ["2026-01-02", 0.001]),
    ],
)
def test_a_declared_type_decides_quietly(read, text, declared, expected):
    assert read(f"p: {text}", **declared) == (repr(expected), "")


def test_whole_floats_in_toml_are_ints_too(read):
    assert read("p = [1200.0]", "list", "p.toml", items=INT) == ("[1200]", "")


def test_a_doubtful_word_is_refused_with_both_meanings(read):
    assert refusal(read, "p: 010", "int").endswith("Write either 8 or 10")
    assert refusal(read, f"p: [{'no, ' * 12}]").count('Write either false or "no"') == 10


@pytest.mark.parametrize(
    ("text", "type"), [("1.5", "int"), ("1e17", "int"), (".inf", "float"), ("1:30", "duration")]
)
def test_nothing_is_rounded_or_guessed(read, text, type):
    with pytest.raises(InvalidInput):
        read(f"p: {text}", type)


@pytest.mark.parametrize(
    ("word", "number"),
    [("0o17", 15), ("1_0e3", 10_000.0), ("08", 8), ("-0_9", -9), ("01e2", 100.0)],
)
def test_it_refuses_numbers_that_dvc_reads_but_pyyaml_does_not(read, word, number):
    assert f'Write either {number} or "{word}"' in refusal(read, f"p: {word}")
