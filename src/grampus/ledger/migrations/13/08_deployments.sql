-- The dates of deployed files, version 13.

-- A `FileChanges` between two bundles, for the versions that are about to be stored.
CREATE TABLE file_changes (
    old_bundle TEXT NOT NULL, new_bundle TEXT NOT NULL, at INTEGER NOT NULL,
    changed BLOB NOT NULL, removed BLOB NOT NULL, PRIMARY KEY (old_bundle, new_bundle)
) STRICT;
CREATE INDEX file_changes_by_time ON file_changes (at);

-- dates: a `FileDates`, which all workflows of a project usually share.
CREATE TABLE file_dates (hash TEXT PRIMARY KEY, dates BLOB NOT NULL) STRICT;

-- Without a row, all files of a version are dated by its `applied_at`.
CREATE TABLE version_dates (
    workflow TEXT NOT NULL, version INTEGER NOT NULL, hash TEXT NOT NULL,
    PRIMARY KEY (workflow, version),
    FOREIGN KEY (workflow, version) REFERENCES workflow_version (name, version) ON DELETE CASCADE
) STRICT, WITHOUT ROWID;
CREATE INDEX version_dates_by_hash ON version_dates (hash);
