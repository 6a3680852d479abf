"""Queries about experiments, for `RunReaders.query`."""

from __future__ import annotations

from msgspec import Struct

from grampus.domain.model import ModelFile
from grampus.ledger.approvals.queries import find_starters
from grampus.ledger.deployments.queries import OriginView, read_origin
from grampus.ledger.experiments.commands import AttemptKey, Change, Stage
from grampus.ledger.experiments.handlers import below
from grampus.ledger.runs.queries.queries import RunQueries

#: Maximum number of changes or attempts in one answer.
PAGE = 200
_MODEL_RUNS = (
    "SELECT DISTINCT CAST(origin AS TEXT) ->> 'run' FROM model_version WHERE origin IS NOT NULL"
)


class Curves(Struct, frozen=True):
    """A row of `experiment_curve`."""

    session: int
    n: int
    run: str
    task: str
    attempt: int
    workflow: str
    state: str
    started: int
    ended: int
    #: JSON: the params of the run, or a list of them and the value of the element.
    params: bytes
    #: Empty for an attempt with `mlflow` that has reported no values.
    summary: bytes
    hash: str
    stage: int


class Registry(Struct, frozen=True):
    """All models of the cluster."""

    #: The highest number that each model has ever had.
    newest: dict[str, int]
    #: Model, version, and when it was added.
    versions: list[tuple[str, int, int]]
    #: Model, alias and version.
    aliases: list[tuple[str, str, int]]
    #: The runs that have added a version.
    runs: list[str]


def read_changes(queries: RunQueries, n: int, id: str) -> list[Change] | None:
    """Returns the next changes after an entry, or None if the journal doesn't have that entry."""
    db = queries.database
    with db.transaction():
        if n and db.value("SELECT id FROM experiment_change WHERE n = ?", (n,)) != id:
            return None
        rows = db.query("SELECT * FROM experiment_change WHERE n > ? ORDER BY n LIMIT ?", (n, PAGE))
    return [Change(n, id, size, tuple(parts.split()), data) for n, id, size, parts, data in rows]


def measure_journal(queries: RunQueries) -> tuple[int, int]:
    """Returns the bytes of the first entry, and those of all later ones."""
    db = queries.database
    n, first = db.one("SELECT n, size FROM experiment_change ORDER BY n LIMIT 1") or (0, 0)
    return first, db.value("SELECT sum(size) FROM experiment_change WHERE n > ?", (n,)) or 0


def read_registry(queries: RunQueries) -> Registry:
    db = queries.database
    with db.transaction():
        return Registry(
            dict(db.query("SELECT name, version FROM model")),
            db.query("SELECT model, version, created FROM model_version"),
            db.query("SELECT model, alias, version FROM model_alias"),
            [run for (run,) in db.query(_MODEL_RUNS)],
        )


def read_source(queries: RunQueries, run: str) -> tuple[OriginView | None, str]:
    """Returns the origin of a run's code, and who started the run, if that was one user."""
    db = queries.database
    with db.transaction():
        row = db.one("SELECT workflow, version FROM run WHERE id = ?", (run,))
        origin = None if row is None else read_origin(queries, *row)
        users = find_starters(queries, run) - {""}
    return origin, users.pop() if len(users) == 1 else ""


def read_artifacts(queries: RunQueries, path: str, limit: int) -> list[ModelFile]:
    """Returns the file with this path, or the files below it."""
    rows = queries.database.query(
        "SELECT * FROM experiment_file WHERE path = ? OR (path > ? AND path < ?) LIMIT ?",
        (path, *below(path), limit),
    )
    return [ModelFile(path, size, tuple(parts.split())) for path, size, parts in rows]


def list_curves(queries: RunQueries, stage: Stage, skip: int = 0) -> list[Curves]:
    """Returns the oldest attempts at a stage."""
    rows = queries.database.query(
        "SELECT * FROM experiment_curve WHERE stage = ? ORDER BY ended LIMIT ? OFFSET ?",
        (stage.value, PAGE, skip),
    )
    return [Curves(*row) for row in rows]


def find_stream(queries: RunQueries, attempt: AttemptKey) -> str:
    """Returns the blob with the metrics stream of an attempt, or ""."""
    sql = "SELECT hash FROM experiment_curve WHERE session = ? AND n = ?"
    return queries.database.value(sql, attempt) or ""


def list_expired_curves(queries: RunQueries, before: int) -> list[AttemptKey]:
    """Returns attempts that ended before a time, and whose run has added no model."""
    return queries.database.query(
        "SELECT session, n FROM experiment_curve WHERE stage IN (?, ?) AND ended < ?"
        f" AND run NOT IN ({_MODEL_RUNS}) LIMIT ?",
        (Stage.KEPT.value, Stage.LISTED.value, before, PAGE),
    )
