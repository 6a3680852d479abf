"""The `Param`s of a DAG, from the facts that a worker reads to the params of a run."""

import json
from dataclasses import dataclass, field

import pytest

from grampus.cli.run.arguments import describe_params, values_for
from grampus.domain import json_schema
from grampus.domain.airflow.facts import DagFacts, FileFacts, ParamFacts, Settings, TaskFacts
from grampus.domain.json_schema import find_violation
from grampus.domain.params import resolve_params
from grampus.errors import InvalidInput
from grampus.sdk.deploying.airflow.translation import Folder, translate
from grampus.tasks.airflow.dag_params import describe_params as read_params

LIMITED = ParamFacts("n", 1, description="How many.", schema={"type": "integer", "maximum": 5})


def workflow_with(*params):
    dag = DagFacts("d", (TaskFacts("a", decides=True),), params=params)
    (verdict,) = translate([FileFacts("d.py", (dag,))], Folder(Settings(3)))
    assert verdict.findings == []
    return verdict.workflow


def start(workflow, texts):
    return resolve_params(workflow.params, values_for(workflow, texts), {})


def test_conf_has_only_what_was_given():
    workflow = workflow_with(LIMITED, ParamFacts("day", "{{ ds }}"))
    assert start(workflow, {})["conf"] == {}
    found = start(workflow, {"n": "2", "conf": '{"n": 3, "other": true}'})
    assert found == {"conf": {"n": 2, "other": True}, "run_id": "", "logical_date": ""}


def test_any_name_can_be_set():
    names = ("run_id", "conf", "conf.conf", "dry-run")
    workflow = workflow_with(*(ParamFacts(name, "") for name in names))
    texts = {"run_id": "a", "conf.run_id": "b", "conf.conf": "c", "conf.conf.conf": "d"}
    found = start(workflow, texts | {"dry-run": "e"})
    assert (found["run_id"], found["conf"]) == ("a", dict(zip(names, "bcde", strict=True)))


@pytest.mark.parametrize(
    ("default", "schema", "text", "value"),
    [
        (1.5, {"type": "number"}, "2", 2),
        (False, {}, "true", True),
        ("", {}, "007", "007"),
        (None, {}, "abc", "abc"),
        (None, {"type": ["null", "integer"]}, "3", 3),
        (1, {"enum": [1, "all", None]}, "all", "all"),
        ([], {"type": "array", "items": {"type": "integer"}}, "1,2", [1, 2]),
    ],
)
def test_a_text_gets_the_type_of_its_param(default, schema, text, value):
    found = start(workflow_with(ParamFacts("x", default, schema=schema)), {"x": text})
    assert repr(found["conf"]["x"]) == repr(value)


def test_the_type_of_a_default_is_no_limit():
    assert start(workflow_with(ParamFacts("x", 1)), {"conf": '{"x": "a"}'})["conf"] == {"x": "a"}


@pytest.mark.parametrize("given", [{"n": 6}, {"conf": {"n": 6}}])
def test_a_start_that_violates_a_param_is_refused(given):
    workflow = workflow_with(LIMITED, ParamFacts("table", required=True))
    with pytest.raises(InvalidInput) as caught:
        resolve_params(workflow.params, given, {})
    assert [(each.field, each.message) for each in caught.value.problems] == [
        ("params.n", "6 is greater than the maximum of 5"),
        ("params.table", "is missing, and has no default"),
    ]


def test_workflow_show_lists_them_first():
    first, second, *_ = describe_params(json.loads(workflow_with(LIMITED).content()))
    assert first == "n: int, default 1 (a whole number of 64 bits, at most 5)  # How many."
    assert second.startswith("conf: dict")


@pytest.mark.parametrize(
    ("schema", "good", "bad"),
    [
        ({"pattern": r"^\w+\Z"}, "Zürich", "a b"),
        ({"format": "date"}, "2026-02-28", "2026-02-30"),
        ({"format": "date-time"}, "2026-02-28T10:00:00Z", "noon"),
        ({"patternProperties": {"^a": {"type": "integer"}}}, {"ab": 1}, {"ab": "x"}),
        ({"patternProperties": {"^a": {}}, "additionalProperties": False}, {"ab": 1}, {"b": 1}),
        ({"$defs": {"n": {"minimum": 1}}, "items": {"$ref": "#/$defs/n"}}, [1], [0]),
    ],
)
def test_schemas_mean_what_they_mean_in_airflow(schema, good, bad):
    assert (find_violation(schema, good), bool(find_violation(schema, bad))) == ("", True)


def test_a_slow_pattern_ends(monkeypatch):
    monkeypatch.setattr(json_schema, "_PATTERN_TIMEOUT_S", 0.01)
    assert "too long" in find_violation({"pattern": "^(a|aa)+$"}, "a" * 200 + "b")


def test_a_reference_is_never_fetched(tmp_path):
    (path := tmp_path / "schema.json").write_text('{"type": "string"}')
    assert find_violation({"$ref": path.as_uri()}, 1) == ""
    assert find_violation({"$ref": "#"}, 1) == ""


@dataclass
class Param:
    value: object
    description: str | None = None
    schema: dict = field(default_factory=dict)

    def resolve(self):
        if self.value is ...:
            raise ValueError("no default")
        return self.value


class Dag(dict):
    params = property(lambda self: self)
    get_param = dict.__getitem__


def test_defaults_with_secrets_or_without_a_json_form_are_left_out():
    dag = Dag(url=Param("db://u:hunter22@h"), call=Param(print), table=Param(...), n=Param((1,)))
    url, call, table, n = read_params(dag, lambda text: text.replace("hunter22", "***"))
    assert (url.default, url.required, call.default, call.required) == (None, False, None, False)
    assert (table.required, n.default) == (True, [1])
