"""One run, with its place in the experiment, its datasets, and the models that came from it."""

from __future__ import annotations

from msgspec import Struct

from grampus.domain.access.roles import Role
from grampus.experiments import registry
from grampus.experiments.database import Database
from grampus.experiments.messages import Call
from grampus.experiments.views.table import PARENT_TAG, Row, read_rows

_NESTED = """
SELECT count(*) FROM tags CROSS JOIN runs USING (run_uuid)
WHERE key = ? AND value = ? AND experiment_id = ? AND lifecycle_stage = 'active'
"""
_DATASETS = """
SELECT name, digest, dataset_source FROM inputs JOIN datasets ON dataset_uuid = source_id
WHERE destination_type = 'RUN' AND destination_id = ? ORDER BY name
"""
_MODELS = """
SELECT model_id, name, artifact_location FROM logged_models
WHERE source_run_id = ? AND experiment_id = ? AND lifecycle_stage = 'active'
ORDER BY creation_timestamp_ms DESC
"""
_VERSIONS = f"""
SELECT name, version, source FROM model_versions WHERE {registry.LIVE} AND (
    run_id = :run OR source LIKE 'runs:/' || :run || '/%'
    OR source IN (SELECT 'models:/' || model_id FROM logged_models WHERE source_run_id = :run)
) ORDER BY name, version DESC
"""
#: The params for which another run of the experiment has another value.
_DIFFERING = """
SELECT key FROM params own WHERE run_uuid = ? AND EXISTS (
    SELECT 1 FROM params other CROSS JOIN runs USING (run_uuid)
    WHERE other.key = own.key AND other.value != own.value AND experiment_id = ?
        AND lifecycle_stage = 'active')
"""


class Link(Struct):
    id: str
    name: str


class Dataset(Struct):
    name: str
    digest: str
    source: str


class LoggedModel(Struct):
    id: str
    name: str
    #: The address of its files.
    location: str


class Version(Struct):
    model: str
    version: int
    source: str
    aliases: list[str]


class Run(Struct):
    row: Row
    experiment: Link
    parent: Link | None
    nested_runs: int
    is_deleted: bool
    #: The address of its artifacts.
    location: str
    differing_params: list[str]
    datasets: list[Dataset]
    models: list[LoggedModel]
    versions: list[Version]


def read_run(db: Database, id: str, visible: dict[int, str], call: Call) -> Run:
    """`visible` has the experiments that the caller may see."""
    (row,) = read_rows(db, [id])
    experiment, stage, location = db.sql.execute(
        "SELECT experiment_id, lifecycle_stage, artifact_uri FROM runs WHERE run_uuid = ?", (id,)
    ).fetchone()
    parent = db.sql.execute(
        "SELECT run_uuid, name, experiment_id FROM runs WHERE run_uuid = ?",
        (row.tags.get(PARENT_TAG),),
    ).fetchone()
    return Run(
        row=row,
        experiment=Link(str(experiment), visible[experiment]),
        parent=Link(*parent[:2]) if parent and parent[2] in visible else None,
        nested_runs=db.column(_NESTED, PARENT_TAG, id, experiment)[0],
        is_deleted=stage != "active",
        location=location or "",
        differing_params=db.column(_DIFFERING, id, experiment),
        datasets=[Dataset(*each) for each in db.sql.execute(_DATASETS, (id,))],
        models=[LoggedModel(*each) for each in db.sql.execute(_MODELS, (id, experiment))],
        versions=_read_versions(db, id, call),
    )


def _read_versions(db: Database, run: str, call: Call) -> list[Version]:
    assert call.registry is not None
    registry.reconcile(db, call.registry)
    aliases = call.registry.aliases
    return [
        Version(name, number, source, [a for m, a, v in aliases if (m, v) == (name, number)])
        for name, number, source in db.sql.execute(_VERSIONS, {"run": run})
        if call.caller.may(Role.VIEWER, name)
    ]
