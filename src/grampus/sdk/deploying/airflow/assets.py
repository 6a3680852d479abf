"""Checks the schedules of a project's DAGs against its outlets and against airflow.yaml."""

from __future__ import annotations

from collections.abc import Iterator

from grampus.domain.airflow.assets import assets_in, key_of, keys_of
from grampus.domain.airflow.facts import FileFacts
from grampus.domain.scalars.suggestions import did_you_mean
from grampus.errors import InvalidInput, Problem
from grampus.sdk.checkout.file_rule import listed
from grampus.sdk.deploying.airflow.translation import Folder, Verdict
from grampus.sdk.loading.dag_files import AIRFLOW_FILE


def asset_notes(verdicts: list[Verdict], folder: Folder) -> Iterator[str]:
    """A missing producer only gets a note: events can also come from elsewhere."""
    deployed, left_out = set[str](), dict[str, str]()
    for each in verdicts:
        tasks = each.dag.tasks if each.dag else ()
        keys = [key for task in tasks for asset in task.outlets for key in keys_of(asset)]
        if each.workflow:
            deployed.update(keys)
        else:
            left_out |= dict.fromkeys(keys, each.file)
    has_new, orphans = False, set[str]()
    for each in verdicts:
        if not (each.dag and each.dag.assets and each.workflow):
            continue
        has_new |= (is_new := each.workflow.name not in folder.workflows)
        for asset in assets_in(each.dag.assets):
            name = asset.name or asset.uri
            if key_of(asset) in deployed:
                continue
            if file := left_out.get(key_of(asset)):
                yield f"{each.dag.id} waits for {name}, whose producer is left out: see {file}"
            elif is_new:
                orphans.add(name)
    if orphans:
        yield (
            f"no task here lists {listed(sorted(orphans))} in its outlets. Their events have to"
            " come from running tasks, as with Cosmos, from the REST API, or from a project with"
            " the same prefix. Producers that stay in Airflow start nothing here"
        )
    if has_new:
        yield (
            "DAGs that are scheduled on assets begin paused: pause each in Airflow, and run"
            " `grampus schedule resume NAME` before you resume its producers"
        )


def check_replaced_schedules(files: list[FileFacts], folder: Folder) -> None:
    """Raises InvalidInput if an entry of `schedules` would have no effect."""
    dags = {dag.id: dag for file in files for dag in file.dags}
    for id in folder.settings.schedules:
        if id not in dags and not any(file.error for file in files):
            text = f"there is no such DAG{did_you_mean(id, dags)}"
            raise InvalidInput([Problem(text, AIRFLOW_FILE, field=f"schedules.{id}")])
