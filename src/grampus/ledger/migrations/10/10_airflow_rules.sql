-- A manual run, with the `run_id` and `logical_date` (ms) that no other run may get. `tick` is the
-- tick of the schedule that has the same logical date, and `resets` the run that it replaces, or ''.
CREATE TABLE airflow_run (
    run TEXT PRIMARY KEY REFERENCES run (id) ON DELETE CASCADE, workflow TEXT NOT NULL,
    run_id TEXT NOT NULL, logical_date INTEGER, tick INTEGER, resets TEXT NOT NULL
) WITHOUT ROWID;
CREATE INDEX airflow_run_by_id ON airflow_run (workflow, run_id);
CREATE INDEX airflow_run_by_date ON airflow_run (workflow, logical_date);
CREATE INDEX airflow_run_by_tick ON airflow_run (workflow, tick) WHERE tick IS NOT NULL;
CREATE INDEX airflow_run_by_reset ON airflow_run (resets) WHERE resets != '';

-- The last tick of a DAG's schedule that has had its run, here or in Airflow, and that run's params.
CREATE TABLE airflow_last_run (
    workflow TEXT PRIMARY KEY, tick INTEGER NOT NULL, params BLOB NOT NULL
) WITHOUT ROWID;
