-- name: a project, or the folder of a trial's home. number: counts the homes that it has had.
-- deleted: the homes up to this number went with their project. Workers only delete those, so
-- restoring an older ledger deletes none.
-- disk: the ID of a checkpoint directory, or '' after the deletion. is_local: it is in the data
-- folder of the worker. first_run: the run for which it was placed.
CREATE TABLE airflow_home (
    name TEXT PRIMARY KEY, number INTEGER NOT NULL, deleted INTEGER NOT NULL, disk TEXT NOT NULL,
    worker TEXT NOT NULL, is_local INTEGER NOT NULL, first_run TEXT NOT NULL
) STRICT, WITHOUT ROWID;
