"""Which apply version a definition needs. What the previous release can read is written here,
so that nobody adds to it by chance: they would end."""

from __future__ import annotations

from typing import Any, get_args, get_type_hints

from grampus.domain import required_version, workflow
from grampus.domain.definition.version import DEFINITIONS_VERSION
from grampus.domain.templates.expressions.sandbox import FILTERS, METHODS
from grampus.domain.templates.references import ROOTS, TICK_FIELDS
from grampus.domain.workflow import Shell, Task, Workflow
from grampus.ledger import versions

#: By struct: its fields, and the values of those that have a few only.
RELEASED = {
    "Workflow": "name tasks params schedule on_failure=continue on_failure=stop max_active_runs"
    " overlap=allow overlap=cancel_old overlap=queue overlap=skip timeout"
    " description bundle service notify deadline schedules returns tags owners"
    " max_active_tasks warnings tested_params airflow_rules is_job max_failed_runs"
    " atomic renamed_from imported_from why_unshared repair later_uses",
    "Task": "name action after retry timeout lease group slots priority env cwd max_lost"
    " python grace description endpoint resources spark requires secrets either"
    " failed ended cleanup optional when map max_parallel max_failed poll pool pools"
    " scratch connections reuse labels nodes checkpoints preemptible stall image"
    " mounts files mlflow cache keep dynamic airflow model task_group reads writes"
    " batch engine",
    "Param": "name type=bool type=date type=datetime type=decimal type=dict type=duration"
    " type=float type=int type=json type=list type=str default required description"
    " items nullable choices any_of fields keys json_schema",
    "Retry": "max delay factor max_delay jitter on_exit on_exception",
    "Schedule": "cron every tz missed=all missed=latest missed=none overlap=allow"
    " overlap=cancel_old overlap=latest overlap=queue overlap=skip start end event"
    " where params not_on after per inherits_tz paused order_only assets"
    " overlap_by followers postpone newest",
    "Shell": "command",
    "Python": "call args computed",
    "Http": "url method headers body json expect connection expect_body reject_body",
    "Sql": "url statement file params max_rows transaction out_params",
    "Sleep": "duration",
    "Notebook": "path file version params kernel folder report",
    "Serve": "model alias version batch rows",
    "Score": "model source target part parts columns keep batch params rename on_error=fail"
    " on_error=mark version_column",
    "StartWorkflow": "name params call untyped classes",
    "Wait": "file until after tick allow_missing order_only period newest",
    "Approve": "text fields who second expires to",
}
#: What expressions may call: a schedule whose default an old leader cannot read starts nothing.
CALLED = (
    "abs capitalize count d default dictsort ds_expand ds_list ds_number file first"
    " float floor int items join last length list lower map max min raw reject"
    " rejectattr replace reverse round select selectattr shift sort strftime string"
    " sum through title tojson trailing trim truncate unique upper urlencode"
    " wordcount dict.get dict.items dict.keys dict.values list.count list.index"
    " str.capitalize str.casefold str.count str.endswith str.find str.index"
    " str.isalnum str.isalpha str.isdigit str.islower str.isupper str.join str.lower"
    " str.lstrip str.partition str.removeprefix str.removesuffix str.rfind"
    " str.rpartition str.rsplit str.rstrip str.split str.splitlines str.startswith"
    " str.strip str.swapcase str.title str.upper"
)
#: What expressions can name.
NAMED = "connections item params run secrets tasks tick"
TICK = (
    "covered date day end hour iso minute month ms second start time timestamp"
    " tomorrow tz weekday year yesterday"
)


def held(struct: type[Any]) -> set[str]:
    found = set()
    for name, kind in get_type_hints(struct).items():
        if name.startswith("__") or name not in struct.__struct_fields__:
            continue
        choices = get_args(kind)
        if name in ("missed", "overlap") and type(None) in choices:
            choices = get_args(choices[0])
        values = [value for value in choices if isinstance(value, str)]
        found |= {f"{struct.__name__}.{name}{f'={value}' if value else ''}"
                  for value in values or [""]}  # fmt: skip
    return found


def test_lists_every_feature_after_the_previous_release() -> None:
    structs = [workflow.Workflow, workflow.Task, workflow.Param, workflow.Retry, workflow.Schedule]
    structs += get_args(workflow.Action)
    released = {f"{name}.{field}" for name, fields in RELEASED.items() for field in fields.split()}
    released |= {f"Template.call={name}" for name in CALLED.split()}
    released |= {f"Template.root={name}" for name in NAMED.split()}
    now = set[str]().union(*(held(struct) for struct in structs))
    methods = {f"{kind.__name__}.{name}" for kind, names in METHODS.items() for name in names}
    now |= {f"Template.call={name}" for name in {*FILTERS, *methods}}
    now |= {f"Template.root={name}" for name in ROOTS}
    released |= {f"Template.tick={name}" for name in TICK.split()}
    now |= {f"Template.tick={name}" for name in TICK_FIELDS}
    assert released <= now, "a released server writes what nobody reads any more"
    told = {new.field for new in required_version.NEW_FEATURES}
    assert now - released <= told, (
        "add a line to NEW_FEATURES in domain/required_version.py for each of these"
    )
    assert all(1 < new.version <= versions.newest() for new in required_version.NEW_FEATURES)
    assert max(new.version for new in required_version.NEW_FEATURES) == DEFINITIONS_VERSION


def test_only_a_new_feature_waits_for_all_servers() -> None:
    plain = Workflow("w", (Task("a", Shell("true"), cache=True),), service=workflow.Service())
    held = Workflow("w", plain.tasks, held="why")
    assert required_version.required_apply_version(plain) == 15
    assert required_version.required_apply_version(held) == 16
    assert required_version.describe_new_features(held, 15) == "this workflow needs held versions"
