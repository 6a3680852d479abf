"""Which differences in the definition of a sub-workflow stop a trial."""

from pathlib import Path
from types import SimpleNamespace

import msgspec
import pytest
from msgspec.structs import replace

from grampus.domain.workflow import Param, Schedule, Shell, Task, Workflow
from grampus.errors import Refused
from grampus.sdk.loading.loaded import Loaded
from grampus.sdk.publishing import sub_workflows
from grampus.sdk.publishing.sub_workflows import check_sub_workflows

TASK = Task("a", Shell("date"))


def loaded(name, *starts, **fields):
    workflow = replace(Workflow(name, (TASK,)), **fields)
    return Loaded(workflow, None, Path("flows.yaml"), starts=starts)


@pytest.fixture(autouse=True)
def published(monkeypatch):
    """The workflows `child` and `grandchild` are published."""

    def find(api, name):
        if name in ("child", "grandchild"):
            definition = msgspec.json.decode(loaded(name).workflow.content())
            return SimpleNamespace(version=3, definition=definition)

    monkeypatch.setattr(sub_workflows, "_published", find)


@pytest.mark.parametrize(
    "fields",
    [
        {"schedule": Schedule(cron="0 6 * * *")},
        {"description": "New", "tags": ("new",), "owners": ("ada",)},
        {"tasks": (replace(TASK, description="New"),)},
    ],
)
def test_what_a_sub_run_doesnt_use_may_differ(fields):
    check_sub_workflows(None, loaded("top", loaded("child", **fields)))


@pytest.mark.parametrize(
    "fields", [{"tasks": (Task("a", Shell("true")),)}, {"params": (Param("n"),)}, {"timeout": 1000}]
)
def test_each_workflow_that_differs_is_named_once_at_any_depth(fields):
    changed = loaded("grandchild", **fields)
    with pytest.raises(Refused) as refused:
        check_sub_workflows(None, loaded("top", loaded("child", changed), loaded("new", changed)))
    assert [line for line in str(refused.value).splitlines() if line.startswith(" ")] == [
        "  grandchild: its definition has changed since v3",
        "  new: it isn't published",
    ]
