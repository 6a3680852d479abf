-- Version 16: a task has read its run's params from `context()`, so its result depends on them.
ALTER TABLE task_run ADD COLUMN read_params INTEGER NOT NULL DEFAULT 0;
