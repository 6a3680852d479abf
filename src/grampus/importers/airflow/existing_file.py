"""Adds a capture's fields to an existing airflow.yaml, whose values and comments stay."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import yaml

from grampus.errors import UsageError
from grampus.importers.airflow.plan import Plan
from grampus.importers.yaml_text import format_fields
from grampus.sdk.deploying.airflow.config import read_config
from grampus.sdk.deploying.airflow.container_files import Setting
from grampus.sdk.deploying.airflow.file import AirflowFile, environment_of
from grampus.sdk.deploying.airflow.other_settings import DATE_DEFAULTS, unapplied
from grampus.sdk.loading.dag_files import AIRFLOW_FILE
from grampus.system.text_files import decode_text


def merged_file(plan: Plan, root: Path, file: AirflowFile, fields: dict[str, Any]) -> str:
    if file.airflow != fields["airflow"]:
        text = f"{AIRFLOW_FILE} says `airflow: {file.airflow}`"
        raise UsageError(f"{text}, but this is a capture of Airflow {fields['airflow']}")
    # Once a setting is under `env`, `deploy` no longer asks before it changes dates.
    before = environment_of(file, [], read_config(file, root, []).env)
    dates = [Setting(k, v, "", 0) for k, v in fields["env"].items() if k in DATE_DEFAULTS]
    for each in unapplied(dates, before, file.env):
        text = f"{each.variable} becomes {each.value}, which may change the dates of deployed DAGs"
        plan.conflicts.append(text)
        plan.warnings.append(text)
    text = decode_text((root / AIRFLOW_FILE).read_bytes(), AIRFLOW_FILE).rstrip() + "\n"
    kept = []
    for name, value in fields.items():
        theirs = getattr(file, name)
        top: Any = yaml.compose(text, yaml.SafeLoader)
        nodes = {key.value: node for key, node in top.value}
        if (node := nodes.get(name)) is None:
            text += format_fields({name: value})
        elif theirs in (None, (), {}):
            text = f"{text[: node.start_mark.index]} {_flow(value)}{text[node.end_mark.index :]}"
        elif isinstance(value, dict):
            kept += [f"{name}.{key}" for key in value if theirs.get(key, value[key]) != value[key]]
            text = _with_entries(text, node, {k: v for k, v in value.items() if k not in theirs})
        elif theirs != (tuple(value) if isinstance(value, list) else value):
            kept.append(f"{name} (captured: {_flow(value)})")
    if kept:
        plan.warnings.append(f"{AIRFLOW_FILE} keeps your own values for {', '.join(kept)}")
    return text


def _with_entries(text: str, mapping: yaml.MappingNode, entries: dict[str, str]) -> str:
    """Adds them after the mapping's last value, or in braces before its first."""
    first = mapping.value[0][0].start_mark
    if mapping.flow_style:
        at, added = first.index, [f"{key}: {_flow(value)}, " for key, value in entries.items()]
    else:
        at = text.index("\n", mapping.value[-1][1].end_mark.index - 1) + 1
        added = [" " * first.column + line for line in format_fields(entries).splitlines(True)]
    return text[:at] + "".join(added) + text[at:]


def _flow(value: object) -> str:
    return json.dumps(value, ensure_ascii=False)
