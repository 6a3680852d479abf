-- earlier: commits that are known to come before the deployed one, nearest first, separated by spaces.
ALTER TABLE source ADD COLUMN earlier TEXT NOT NULL DEFAULT '';

-- Versions that differ from the one before only in the files of their project.
-- run_seq: the newest run when the version was created. All its runs come after that one.
CREATE TABLE files_version (
    workflow TEXT NOT NULL, version INTEGER NOT NULL, run_seq INTEGER NOT NULL,
    PRIMARY KEY (workflow, version),
    FOREIGN KEY (workflow, version) REFERENCES workflow_version (name, version) ON DELETE CASCADE
) STRICT, WITHOUT ROWID;
