"""Approvals as files and functions declare them, and in `local()`."""

import pytest

from grampus import InvalidInput, approve, task, workflow
from grampus.errors import UsageError
from grampus.sdk.loading.yaml.dump import dump
from grampus.sdk.loading.yaml.file import read_yaml
from grampus.sdk.local_run.answers import Declined


def read(ok, then="{shell: x, after: ok}"):
    text = f"workflow: w\ndefaults: {{retry: 2, group: g}}\ntasks:\n  ok: {ok}\n  then: {then}\n"
    declared, problems = read_yaml(text, "w.yaml")
    return declared[0].workflow, [f"{each.field}: {each.message}" for each in problems]


def test_a_file_and_a_function_declare_the_same_and_a_dump_reads_back():
    found, problems = read(
        "{approve: {text: 'Go?', fields: {n: 3, day: {type: date}, to: {choices: [eu, us]}},"
        " who: [anna, 'group:/x'], second: true, expires: 8h, to: team}}"
    )

    @workflow
    def w():
        fields = {"n": 3, "day": {"type": "date"}, "to": {"choices": ["eu", "us"]}}
        who = ["anna", "group:/x"]
        approve("Go?", fields=fields, who=who, second=True, expires="8h", to="team", name="ok")

    assert problems == []
    assert w.trace().workflow.tasks == found.tasks[:1]
    assert read_yaml(dump(found), "w.yaml")[0][0].workflow == found


@pytest.mark.parametrize(
    ("ok", "problem"),
    [
        ("{approve: ' '}", "approve.text: the question is empty"),
        ("{approve: {to: team}}", "approve: `text` is missing"),
        ("{approve: true}", "approve: "),
        ("{approve: '{{ secrets.key }}'}", "approve.text: "),
        ("{approve: '{{ tasks.nope.output }}'}", "approve.text: "),
        ("{approve: {text: a, who: []}}", "approve.who: names nobody"),
        ("{approve: {text: a, who: }}", "approve.who: names nobody"),
        ("{approve: {text: a, who: 'Anna B'}}", "approve.who: not a user or a group"),
        ("{approve: {text: a, to: '#ops'}}", "approve.to: not the name of a connection"),
        ("{approve: {text: a, expires: 0}}", "approve.expires: out of range"),
        ("{approve: {text: a, fields: [n]}}", "approve.fields: "),
        (
            "{approve: {text: a, fields: {n: {type: int, default: x}}}}",
            "approve.fields.n.default: ",
        ),
        ("{approve: {text: a, fields: {n: '{{ tick.date }}'}}}", "approve.fields.n: the default"),
        ("{approve: a, timeout: 1h}", "timeout: an approval has its time limit in"),
        ("{approve: a, map: [1]}", "map: an approval asks once"),
        ("{approve: a, retry: 1}", "retry: is for tasks that run on a worker"),
        ("{approve: a, pool: p}", "pool: is for tasks that run on a worker"),
    ],
)
def test_a_wrong_approval_is_refused(ok, problem):
    assert [each[: len(problem) + 9] for each in read(ok)[1]] == [f"tasks.ok.{problem}"]


@pytest.mark.parametrize(
    ("part", "problem"),
    [
        ("fields.limit", None),
        ("fields.get('limit')", None),
        ("by", None),
        ("limit", "write tasks.ok.output.fields.limit"),
        ("fields.limt", "did you mean `limit`"),
    ],
)
def test_a_reference_to_the_answer_is_checked_before_anybody_approves(part, problem):
    ok = "{approve: {text: a, fields: {limit: 1}}, optional: true}"
    _, problems = read(ok, f'{{shell: "x {{{{ tasks.ok.output.{part} }}}}"}}')
    assert [problem in each for each in problems] == [True] * bool(problem)


@task
def load(limit: int) -> int:
    return limit


def flow(**options):
    @workflow
    def w():
        load(approve("Load?", fields={"limit": 9, "note": str}, name="ok", **options).fields.limit)

    return w


def test_local_takes_the_answers():
    assert flow().local(answers={"ok": {"note": "x"}}).outputs["load"] == 9
    assert flow().local(answers={"ok": {"note": "", "limit": 2}}).outputs["load"] == 2
    assert flow(optional=True).local(answers={"ok": False}).states["load"] == "SKIPPED"
    with pytest.raises(Declined):
        flow().local(answers={"ok": False})
    with pytest.raises(InvalidInput, match=r"fields\.note: is missing"):
        flow().local(answers={"ok": True})
    with pytest.raises(UsageError, match=r"ok asks 'Load\?'"):
        flow(optional=True).local()
    with pytest.raises(UsageError, match="no approval `okay`"):
        flow().local(answers={"okay": True})
