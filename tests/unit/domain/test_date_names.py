"""What a date names in `reads` and `writes`, before it has a run."""

from __future__ import annotations

import pytest

from grampus.domain.datasets.date_names import common_part
from grampus.domain.flow.date_naming import name_date
from grampus.domain.schedules.window import Window
from grampus.domain.workflow import DatasetWrite, Param, Shell, StartWorkflow, Task, Workflow

MARCH_2 = Window(1_772_409_600_000, "UTC", 1_772_323_200_000)
DAY = Param("day", "str", default="{{ tick.date }}")


def writer(*names, dataset="sales"):
    return Task("load", Shell("true"), writes={dataset: DatasetWrite("out", names)})


@pytest.mark.parametrize(
    ("template", "selectors", "is_vague"),
    [
        ("day={{ tick.start.date }}", ["day=2026-03-01"], False),
        ("day={{ params.day }}/in={{ params.area }}", ["day=2026-03-02/in=a%2Fb"], False),
        ("day={{ tick.date | trailing('2d') }}", ["day=2026-03-01", "day=2026-03-02"], False),
        ("day={{ tick.date }}/region={{ item }}", ["day=2026-03-02/region=*"], False),
        ("day={{ tasks.find.output | default('x') }}", ["day=*"], True),
        ("day={{ run.id }}", ["day=*"], True),
        ("{{ item }}/region=eu", ["*"], True),
        ("*", ["*"], True),
    ],
)
def test_what_only_a_run_knows_is_a_star(template, selectors, is_vague):
    workflow = Workflow("load", (writer(template),), (DAY, Param("area", "str")))
    (use,) = name_date(workflow, MARCH_2, {"area": "a/b"}, {}.get)
    assert (list(use.selectors), use.is_vague) == (selectors, is_vague)


def test_a_sub_workflow_names_its_partitions_with_the_params_that_it_gets():
    params = (DAY, Param("area", "str", default="eu"))
    child = Workflow("child", (writer("{{ params.day }}/in={{ params.area }}"),), params)
    calls = (
        Task("known", StartWorkflow("child", {"day": "{{ tick.start.date }}"})),
        Task("each", StartWorkflow("child", {"area": "{{ item }}"}), map=["eu", "us"]),
    )
    uses = name_date(Workflow("top", calls), MARCH_2, {}, {"child": child}.get)
    assert [(use.task, *use.selectors) for use in uses] == [
        ("known", "2026-03-01/in=eu"),
        ("each", "2026-03-02/in=*"),
    ]


@pytest.mark.parametrize(
    ("first", "second", "common"),
    [
        ("day=1", "day=1/in=eu", "day=1/in=eu"),
        ("day=1", "day=12", None),
        ("day=*/in=eu", "day=1/in=*", "day=1/in=eu"),
        ("hour=1T*", "hour=*", "hour=1T*"),
        ("hour=1T*", "hour=2T*", None),
        ("*", "day=1/in=eu", "day=1/in=eu"),
    ],
)
def test_the_common_part_of_two_selectors(first, second, common):
    assert common_part(first, second) == common_part(second, first) == common
