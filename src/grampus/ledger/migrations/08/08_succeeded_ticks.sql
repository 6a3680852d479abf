-- Since apply version 8: the last deletion of each workflow, with its newest version at that time.
-- Runs and ticks from before it do not count for a new workflow with the same name.
CREATE TABLE workflow_deletion (
    workflow TEXT PRIMARY KEY, version INTEGER NOT NULL, at INTEGER NOT NULL
) WITHOUT ROWID;
