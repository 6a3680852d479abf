-- Workflows, runs, schedules and workers, version 2: adds trials, which are runs of definitions
-- that are not published. numbered: the highest version number when the last trial was submitted; 0
-- before the first trial.
ALTER TABLE workflow ADD COLUMN numbered INTEGER NOT NULL DEFAULT 0;
-- trial: 1 if the version belongs to a trial. It is deleted together with the run.
ALTER TABLE workflow_version ADD COLUMN trial INTEGER NOT NULL DEFAULT 0;
