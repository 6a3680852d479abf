-- The workflows that their project no longer declares, and hasn't pruned (deployments/gone.py).
CREATE TABLE gone_workflow (workflow TEXT PRIMARY KEY) STRICT, WITHOUT ROWID;
-- Those that were gone before each deployment, separated by spaces.
ALTER TABLE source_history ADD COLUMN gone TEXT NOT NULL DEFAULT '';
