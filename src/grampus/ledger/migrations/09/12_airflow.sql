-- The last ending that a task or element has declared. It counts only for that `attempt`.
-- `looks` counts the attempts of one try, which `round` and `failures` identify.
CREATE TABLE airflow_ending (
    run TEXT NOT NULL, idx INTEGER NOT NULL, attempt INTEGER NOT NULL, state TEXT NOT NULL,
    reason TEXT NOT NULL, lengths BLOB NOT NULL, due INTEGER NOT NULL, round INTEGER NOT NULL,
    failures INTEGER NOT NULL, looks INTEGER NOT NULL, saved TEXT NOT NULL,
    PRIMARY KEY (run, idx)
) WITHOUT ROWID;

-- The task `idx` is skipped if `attempt` of the task or element `branch` has succeeded.
CREATE TABLE airflow_skip (
    run TEXT NOT NULL, idx INTEGER NOT NULL, branch INTEGER NOT NULL, attempt INTEGER NOT NULL,
    PRIMARY KEY (run, idx, branch)
) WITHOUT ROWID;
