-- The task `reader` of `run` has looked at the run of another DAG for `tick`: at its task `task`,
-- or at all of it if that is ''.
CREATE TABLE airflow_input (
    run TEXT NOT NULL, reader TEXT NOT NULL, workflow TEXT NOT NULL, tick INTEGER NOT NULL,
    task TEXT NOT NULL,
    PRIMARY KEY (run, reader, workflow, tick, task)
) WITHOUT ROWID;
CREATE INDEX airflow_input_by_tick ON airflow_input (workflow, tick);
