"""Each date must name its own partitions, or read `@latest`."""

from __future__ import annotations

import ast
import json
import re
from datetime import date, timedelta
from pathlib import Path

import pytest
import yaml

from grampus import task, template, workflow
from grampus.domain.datasets.partition_names import matches
from grampus.domain.datasets.selectors import render_selectors
from grampus.domain.flow.own_partition_advice import DatedRead
from grampus.domain.flow.own_partitions import daily, is_quick, unexplained_reads
from grampus.domain.scalars.stored_reason import MAX_REASON_CHARS
from grampus.domain.templates.template import tick_scope
from grampus.domain.validation.dated_reads import check_together
from grampus.sdk.loading.yaml.dump import dump
from grampus.sdk.loading.yaml.file import read_yaml
from grampus.tasks.failure import TaskFailure
from tests.support.cli_caller import caller
from tests.support.samples.checkouts import write_files

DAILY, HOURLY, MONTHLY = "0 7 * * *", "0 * * * *", "0 0 1 * *"
DAY, MONTH = "day={{ tick.date }}", "month={{ tick.date | strftime('%Y-%m') }}"
PATTERN = "day={{ tick.date | strftime('%Y-%m') }}-*"
MARCH_2 = {"tick": tick_scope(1_772_434_800_000, "UTC"), "item": "2026-03-02"}


def document(name, tasks, **fields):
    return {"workflow": name, "tasks": tasks, **fields}


def writer(name=DAY, schedule=DAILY, **options):
    load = {"shell": "true", "writes": {f"sales/{name}": "out"}, **options}
    return document("load", {"a": load}, schedule=schedule)


def reader(reads, schedule=DAILY, **fields):
    if isinstance(reads, str):
        reads = {f"sales/{reads}".rstrip("/"): "in"}
    options = {"map": ["eu"]} if "item" in str(reads) else {}
    tasks = {"pick": {"shell": "true"}, "report": {"shell": "true", "reads": reads, **options}}
    return document("week", tasks, schedule=schedule, **fields)


def read(each):
    declared, problems = read_yaml(json.dumps(each), "/w.yaml")
    assert problems == []
    return declared[0].workflow


def refusals(*documents):
    return [problem.message for _, problem in check_together(list(map(read, documents)))]


def lines_in(refusal):
    """Returns the cures, which have to mean the same in YAML and Python."""
    lines = re.findall(r'`("sales[^`]*)`', refusal)
    found = [yaml.safe_load(line) for line in lines]
    assert found == [ast.literal_eval(f"{{{line}}}") for line in lines]
    return found


@pytest.mark.parametrize(
    ("reads", "fields"),
    [
        (DAY, {}),
        ("day={{ tick.yesterday }}/region=*", {}),
        ("day={{ tick.date }}/region={{ item }}", {}),
        ("day={{ tick.date }}/region={{ item.name }}/{{ tasks.pick.output.shop }}", {}),
        ("{{ 'day=' ~ tick.date ~ item ~ tasks.pick.output ~ run.id }}", {}),
        ("day={{ tick.date | trailing('7d') }}", {}),
        ("day={{ tick.date | floor('mo') | through(tick.date) }}", {}),
        ("day={{ tick.date | floor('mo') | through(tick.yesterday) }}", {}),
        ("day={{ '2031-01-01' | through(tick.date) }}", {}),
        ("day={{ tick.covered | through(tick.date) }}", {}),
        ("day={{ tick.start.date }}", {}),
        ("year={{ tick.year }}/month={{ tick.month }}/day={{ tick.day }}", {}),
        ("day={{ tick.date | trailing(params.back) }}", {"params": {"back": "7d"}}),
        ("day={{ params.day or tick.date }}", {"params": {"day": ""}}),
        ("day={{ params.day }}", {"params": {"day": "{{ tick.yesterday }}"}}),
        (
            "day={{ params.day | trailing('2d') }}",
            {
                "params": {"day": {"type": "date"}},
                "schedule": {"cron": DAILY, "params": {"day": "{{ tick.date }}"}},
            },
        ),
        (MONTH, {"schedule": MONTHLY}),
        (MONTH, {"schedule": {"after": ["load", "crm"], "per": "month"}}),
        (DAY, {"schedule": {"after": "load"}}),
        (DAY, {"schedule": {"eu": {"cron": DAILY}, "us": {"cron": "0 14 * * *"}}}),
        (
            "hour={{ tick.end | strftime('%Y-%m-%dT%H') }}",
            {"schedule": {"cron": HOURLY, "tz": "America/Los_Angeles", "start": "2027-11-06"}},
        ),
        ({"sales@latest": "in"}, {}),
        ({"sales@latest/region=eu": "in"}, {}),
        ({"sales/day={{ item }}": {"folder": "in", "dated": True}}, {}),
        ({"shop": "in", "models/v1": "model"}, {}),
        ("", {"schedule": None}),
        ("", {"schedule": {"event": "files"}}),
        (MONTH, {"schedule": {"after": "elsewhere"}}),
    ],
)
def test_reads_that_pass(reads, fields):
    assert refusals(writer(), reader(reads, **fields)) == []


@pytest.mark.parametrize(
    ("reads", "fields"),
    [
        ("", {}),
        ("*", {}),
        (PATTERN, {}),
        ("year={{ tick.year }}", {}),
        ("day={{ tick.day }}", {}),
        ("day={{ tick.date | floor('w') | trailing('7d') }}", {}),
        ("region=eu", {}),
        ("region={{ item }}", {}),
        ("day={{ item }}", {}),
        ("day={{ tasks.pick.output.days }}", {}),
        ("day={{ tick.date | shift(item) }}", {}),
        ("day={{ params.day }}", {"params": {"day": "2026-03-01"}}),
        (
            "day={{ params.day }}",
            {
                "params": {"day": "{{ tick.date }}"},
                "schedule": {"cron": DAILY, "params": {"day": "2026-03-01"}},
            },
        ),
        ({"sales": {"folder": "in", "partitions": [DAY, "day=2026-01-01"]}}, {}),
        (MONTH, {"schedule": {"after": "load"}}),
        (MONTH, {"schedule": {"monthly": {"cron": MONTHLY}, "daily": {"cron": DAILY}}}),
        (MONTH, {"schedule": {"cron": DAILY, "end": "2020-01-01"}}),
        ("", {"schedule": {"event": "files", "followers": True}}),
    ],
)
def test_reads_that_are_refused_and_their_cures(reads, fields):
    (refusal,) = refusals(writer(), reader(reads, **fields))
    assert refusal.startswith("report reads ")
    assert "dated" in refusal
    cures = lines_in(refusal)
    assert any("@latest" in key for cure in cures for key in cure)
    for cure in cures:
        assert refusals(writer(), reader(cure, **fields)) == []


@pytest.mark.parametrize("schedule", [HOURLY, {"every": "12h"}])
def test_several_ticks_can_read_one_day_only_if_it_is_written_once(schedule):
    assert refusals(writer(), reader(DAY, schedule)) == []
    (refusal,) = refusals(writer(schedule=schedule), reader(DAY, schedule))
    assert "for its own day" not in refusal


def test_a_follower_and_a_sub_workflow_have_the_ticks_of_the_other_workflow():
    middle = document("middle", {"a": {"workflow": "week"}})
    for schedule, count in ((MONTHLY, 0), (DAILY, 1)):
        load = writer(schedule=schedule)
        assert len(refusals(load, reader(MONTH, {"after": "load"}))) == count
        top = document("top", {"a": {"workflow": "middle"}}, schedule=schedule)
        assert len(refusals(load, top, middle, reader(MONTH, None))) == count

    # The caller's schedule sets its own params, not those of the workflow that it starts.
    top["params"] = params = {"day": "2026-01-01"}
    top["schedule"] = {"cron": DAILY, "params": {"day": "{{ tick.date }}"}}
    assert refusals(writer(), top, middle, reader("day={{ params.day }}", None, params=params))


@pytest.mark.parametrize(
    ("layout", "name", "beside"),
    [
        ("day=%Y-%m-%d", "", ""),
        ("%Y-%m-%d", "", ""),
        ("dt=%Y%m%d", "", ""),
        ("hour=%Y-%m-%dT05", "", ""),
        ("year=%Y/month=%-m/day=%-d", "year={{ tick.year }}", ""),
        ("year=%Y/month=%m/day=%d/shop=7", "", ""),
        ("month=%Y-%m/day=%Y-%m-%d", "", ""),
        ("day=%Y-%m-%d/region=eu", "day=*/region=eu", "day=2026-03-02/region=us"),
        ("region=eu/day=%Y-%m-%d", "region={{ 'eu/x'[:2] }}", "region=us/day=2026-03-02"),
    ],
)
def test_the_cures_fit_the_levels_of_the_table(layout, name, beside):
    days = [MARCH_2["tick"]["end"].when.replace(day=n).strftime(layout) for n in (1, 2, 3)]
    flow = read(reader(name))
    entry = unexplained_reads(flow.tasks[1])["sales"]
    check = DatedRead("report", "sales", entry, daily(flow), days[0])
    day, month = (read(reader(line)).tasks[1] for line in lines_in(check.refusal())[:2])
    for cured, expected in ((day, days[1:2]), (month, days[:2])):
        selectors = render_selectors(cured, MARCH_2)["sales"]
        assert [x for x in (*days, beside) if any(matches(s, x) for s in selectors)] == expected
    # A task's reason is short, but has whole lines.
    assert len(check.reason()) <= MAX_REASON_CHARS
    assert check.reason().count("`") % 2 == 0
    assert lines_in(check.reason())[0] == lines_in(check.refusal())[0]
    assert "sales@latest" in check.reason()


@pytest.mark.parametrize("written", ["region=eu", MONTH, "day={{ tick.day }}", "*"])
def test_a_table_without_days_gets_no_cure_with_days(written):
    options = {"folder": "in", "read_only": True, "allow_missing": True}
    (refusal,) = refusals(writer(written), reader({"sales": options}))
    assert lines_in(refusal) == [{"sales@latest": options}]


def test_a_writer_of_several_days_shows_the_levels():
    days = "{{ tick.date | trailing('3d') | map('strftime', 'year=%Y/month=%m/day=%d') }}"
    (refusal,) = refusals(writer(days), reader(""))
    assert "sales/{{ tick.date | strftime('year=%Y/month=" in refusal


@pytest.mark.parametrize(
    ("name", "default", "expected"),
    [
        ("day={{ params.day }}", "{{ tick.date }}", True),
        ("day={{ params.day }}", "{{ tick.date | shift('-2d') }}", False),
        (DAY, "{{ tick.date | shift('-2d') }}", True),
        ("day={{ tick.date | trailing('7d') }}", "", False),
    ],
)
def test_servers_know_which_checks_need_jinja(name, default, expected):
    flow = read(reader(name, params={"day": default}))
    assert is_quick(unexplained_reads(flow.tasks[1])["sales"], daily(flow)) == expected


@pytest.mark.parametrize(
    ("key", "fix"),
    [
        ("sales", "name them"),
        ("sales@latest/day=1", "remove one of the two"),
    ],
)
def test_dated_is_refused_where_it_means_nothing(key, fix):
    text = json.dumps(reader({key: {"folder": "in", "dated": True}}))
    (problem,) = read_yaml(text, "/w.yaml")[1]
    assert fix in problem.message


def test_an_export_keeps_dated():
    flow = read(reader({"sales/day={{ item }}": {"folder": "in", "dated": True}}))
    assert read_yaml(dump(flow), "/w.yaml")[0][0].workflow == flow


@task
def count():
    return len(list(Path("in").iterdir()))


@task(reads={"sales/day={{ item }}": "in"})
def count_day(day):
    return day


@workflow(dynamic=True)
def calls():
    count_day("2026-03-01")


def counting(reads):
    @workflow
    def inner(day: str = template("{{ tick.date }}")):
        return count.options(reads=reads)()

    @workflow(schedule=DAILY)
    def outer():
        return inner()

    return inner, outer


def test_local_runs_apply_the_rule_if_they_have_a_tick(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write_files(tmp_path, {f"in/{x}/rows": "" for x in ("day=2026-03-01", "day=2026-03-02", "v1")})
    pattern = {"sales/day=2026-03-*": "in"}
    for flow in counting(pattern):
        assert list(flow.local().outputs.values()) == [2]
        with pytest.raises(TaskFailure, match="count reads sales/day=2026-03-") as caught:
            flow.local(tick="2026-03-02")
    cured = [counting(line)[1].local(tick="2026-03-02") for line in lines_in(str(caught.value))]
    assert [run.outputs["inner"] for run in cured] == [1, 2, 2]
    for flow, _ in (
        counting({"sales/day={{ params.day }}": "in"}),
        counting({"models/v1": "in"}),
    ):
        flow.local(tick="2026-03-02")

    calls.local()
    with pytest.raises(Exception, match='"dated": True'):
        calls.local(tick="2026-03-02")


def test_params_in_f_strings_are_templates():
    @workflow
    def flow(day: date = "{{ tick.date }}", shop: str = "a", is_new: bool = True):
        count.options(reads={f"sales/year={day:%Y}/day={day}/{shop}/{shop:>3}/{is_new}": "in"})()

    *computing, reading = flow.trace().workflow.tasks
    (name,) = reading.reads["sales"].partitions
    plain = "year={{ params.day | strftime('%Y') }}/day={{ params.day }}/{{ params.shop }}/{{ tasks"
    assert (name.startswith(plain), len(computing)) == (True, 2)


def test_the_cures_for_a_computed_name_show_no_added_task(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write_files(tmp_path, {"in/day=2026-03-01/rows": ""})

    def run(entry):
        @workflow
        def flow(day: date = "{{ tick.date }}"):
            count.options(reads={f"sales/day={day - timedelta(1)}": entry})()

        return flow.local(tick="2026-03-02")

    with pytest.raises(TaskFailure, match="count reads sales/day=…, but") as caught:
        run("in")
    assert "tasks." not in str(caught.value)
    (entry,) = re.findall(r"`(\{.*\})` in place of the folder", str(caught.value))
    assert run(ast.literal_eval(entry)).outputs["count"] == 1


@pytest.fixture
def validate(tmp_path, monkeypatch, capsys):
    grampus = caller(tmp_path, monkeypatch, capsys)

    def run(documents, *options):
        files = {f"shop/flows/{x['workflow']}.yaml": json.dumps(x) for x in documents}
        project = "project: shop\nformat: 3\nworkflows: [flows]"
        write_files(tmp_path, files | {"shop/grampus.yaml": project})
        return grampus("workflow", "validate", str(tmp_path / "shop"), *options)

    return run


def test_validate_refuses(validate):
    documents = [writer(), reader(PATTERN)]
    code, _, err = validate(documents)
    assert code == 2
    assert "week.yaml:1: tasks.report.reads: report reads sales/day=" in err
