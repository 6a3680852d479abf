"""Conditions never take a text for a boolean or a number."""

from __future__ import annotations

import pytest

from grampus.domain.flow.conditions import Scope, evaluate_condition, evaluate_list
from grampus.domain.schedules.event_schedule import decide_start
from grampus.domain.templates.references import TemplateError
from grampus.domain.templates.template import render
from grampus.sdk.loading.yaml.file import read_yaml

OUTPUT = {
    "no": "false", "ten": "10", "nine": "9", "word": "unknown", "share": "1,5", "empty": "",
    "none": None, "n": 3, "yes": True, "counts": ["9", "10"], "names": ["b", "a"],
    "day": "2026-12-20",
    "rows": [{"ok": "false", "n": "9"}, {"ok": "true", "n": "10"}], "list": "[]", "old": "1.9.0",
}  # fmt: skip


def scope():
    return Scope("r", "w", 1, {}, 0, "UTC", {"a": "SUCCEEDED"}, {"a": OUTPUT})


def full(text):
    return text.replace("$", "tasks.a.output.")


def ask(when):
    return evaluate_condition(f"{{{{ {full(when)} }}}}", scope())


GUESSES = {
    "$no and true": 'the text "false" is neither true nor false',
    "not $no": "== 'true'",
    "not $empty": "!= ''",
    "not $ten": "| int > 0",
    "not (false or $no)": "neither true nor false",
    "not (true and $no)": "neither true nor false",
    "true if $no else false": "neither true nor false",
    "$no is false": "neither true nor false",
    "$no is sameas false": "neither true nor false",
    "$rows | selectattr('ok') | list | length > 1": "neither true nor false",
    "[$no] | reject | list | length > 0": "neither true nor false",
    "$ten > $nine": "letter by letter",
    "$ten is lt($nine)": "letter by letter",
    "'1' < $ten < $nine": "letter by letter",
    "$old < '1.10.0'": "letter by letter",
    "$old.split('.') < '1.10.0'.split('.')": "letter by letter",
    "[[1, $ten], [1, $nine]] | max | last == '10'": "letter by letter",
    "'31.01.2026' < '01.02.2026'": "letter by letter",
    "$word > $day": "letter by letter",
    "$counts | select('>', '9') | list | length > 0": "letter by letter",
    "$counts | max | int > 9": "letter by letter",
    "$counts | min | int > 9": "letter by letter",
    "($rows | sort(attribute='n') | first).ok == 'true'": "letter by letter",
    "1 == 1 == $ten": "compared with a number",
    "$list == []": 'the text "[]" is compared with []',
    "($ten + $nine) | int > 100": "not a number to calculate with",
    "($ten * 2) | int > 100": "not a number to calculate with",
    "$word | int == 0": 'the text "unknown" is not a number',
    "$empty | int == 0": "write | int(0)",
    "$none | int == 0": "null is not a number",
    "$share | float > 1": "write | float(0)",
    "[$word] | map('int') | sum == 0": "is not a number",
}


@pytest.mark.parametrize("when", GUESSES)
def test_a_condition_that_would_guess_fails_with_advice(when):
    found = ask(when)
    assert found.outcome == "fail"
    assert GUESSES[when] in found.reason


@pytest.mark.parametrize(
    "when",
    [
        "$no == 'false' and not ($empty != '')",
        "$ten | int > $nine | int",
        "$word | int(0) == 0 and $share | float(default=2) > 1",
        "$word | int(none) is none",
        "' 7 ' | int == 7 and 'ff' | int(base=16) == 255 and '1e3' | float == 1000",
        "1 < $n < 5 and not (1 < $n < 2)",
        "$n and $names and $yes and not $none",
        "not (false and $no)",
        "$day > '2026-09-30' and $day >= '2026-12' and tick.iso < $day and '09:30' < '10:00'",
        "'2026-12-20T10:00:00+02:00' < '2026-12-20T09:00:00Z'",
        "'2026-12-20 10:00' > '2026-12-20T09:00'",
        "$old.split('.') | map('int') | list < [1, 10] and ['a', $ten] < ['b', $nine]",
        "($n - 1) / 2 | round | abs == 1 and $n is odd",
        "$names | min == 'a' and 'apple' < 'pear'",
        "$counts | map('int') | max == 10",
        "$rows | selectattr('ok', '==', 'true') | list | length == 1",
        "'a' in $names and 'c' not in $names and 'know' in $word",
        "$word + 's' == 'unknowns' and $ten ~ $nine == '109'",
        "$missing | default(0) | int == 0 and $missing is not defined",
    ],
)
def test_a_condition_that_says_what_it_means_holds(when):
    assert ask(when).outcome == "go"


def rendered(text):
    return render(full(text), scope().values(), quote=True)


@pytest.mark.parametrize(
    "text",
    [
        "deploy {% if $no %}--force{% endif %}",
        "deploy {% if false %}{% elif '0' %}--force{% endif %}",
        "deploy {{ '--force' if $no else '' }}",
        "deploy {{ not $no }}",
        "deploy {% for n in range($word | int) %}{{ n }}{% endfor %}",
        "deploy {% if $word | int < 5 %}--force{% endif %}",
        "deploy {% if $ten == 10 %}--force{% endif %}",
        "deploy {% for row in $rows if row.ok %}x{% endfor %}",
    ],
)
def test_a_condition_within_a_template_does_not_guess(text):
    with pytest.raises(TemplateError, match="the text"):
        rendered(text)


def test_the_rest_of_a_template_keeps_the_rules_of_jinja():
    text = (
        "{% if $word %}{{ $word | int(0) }} {{ $empty or 'x' }}{% endif %}"
        "{% if $empty %}!{% endif %}"
    )
    assert rendered(text) == "0 x"


def test_a_list_is_not_filtered_by_a_guess():
    found = evaluate_list(full("{{ $rows | selectattr('ok') | list }}"), scope())
    assert (found.items, "neither true nor false" in found.reason) == (None, True)


def test_a_count_that_cannot_be_read_is_no_empty_list():
    found = evaluate_list(full("{{ range($word | int) }}"), scope())
    assert (found.items, "is not a number" in found.reason) == (None, True)
    assert evaluate_list(full("{{ range($nine | int - 7) }}"), scope()).items == [0, 1]


@pytest.mark.parametrize(
    ("when", "advice"),
    [
        ("$ten - $nine > 0", "write | int or | float"),
        ("$ten / 2 > 0", "write | int or | float"),
        ("$ten | round > 0", "write | int or | float"),
        ("$ten is even", "write | int or | float"),
        ("$day == 2026-12-20", "write a date in quotes"),
    ],
)
def test_a_text_in_place_of_a_number_gets_advice(when, advice):
    assert advice in ask(when).reason


def read(text):
    (declared,), problems = read_yaml(f"workflow: w\n{text}", "w.yaml")
    assert problems == []
    return declared.workflow


@pytest.mark.parametrize(
    "fields",
    ["where: '{{ not event.test }}'", "params: {mode: \"{{ 'a' if event.test else 'b' }}\"}"],
)
def test_an_event_is_not_judged_by_a_guess(fields):
    schedule = f"schedule: {{event: forms, {fields}}}"
    workflow = read(f"{schedule}\nparams: {{mode: a}}\ntasks: {{a: {{shell: x}}}}")
    found = decide_start(workflow.schedule, workflow.params, {"test": "false"}, 0)
    assert (found.outcome, "neither true nor false" in found.reason) == ("failed", True)


def test_a_param_that_reads_as_false_is_not_taken_for_true():
    text = "rm {% if params.force %}-f{% endif %}"
    assert render(text, {"params": {"force": "north"}}, quote=False) == "rm -f"
    with pytest.raises(TemplateError, match="neither true nor false"):
        render(text, {"params": {"force": "no"}}, quote=False)
