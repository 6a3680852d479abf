-- Pinned packages, version 10. Workflows with equal pins share a row. pins: msgpack.
CREATE TABLE package_set (digest TEXT PRIMARY KEY, pins BLOB NOT NULL) STRICT, WITHOUT ROWID;

-- list: the key of a task's `requires`. requirements: the key of those together with its model's.
-- model: the model version for which they were first resolved, or ''.
CREATE TABLE package_resolution (
    workflow TEXT NOT NULL, generation INTEGER NOT NULL, list TEXT NOT NULL,
    requirements TEXT NOT NULL, platform TEXT NOT NULL, digest TEXT NOT NULL, model TEXT NOT NULL,
    worker TEXT NOT NULL, at INTEGER NOT NULL,
    PRIMARY KEY (workflow, generation, list, requirements, platform)
) STRICT, WITHOUT ROWID;
CREATE INDEX package_resolution_by_digest ON package_resolution (digest);

-- generation: the lowest `seq` that a run can have after the refresh.
CREATE TABLE package_refresh (
    workflow TEXT NOT NULL, generation INTEGER NOT NULL, PRIMARY KEY (workflow, generation)
) STRICT, WITHOUT ROWID;

-- The lists of the versions that have had a run. These rows keep resolutions from being deleted.
CREATE TABLE package_list (
    workflow TEXT NOT NULL, version INTEGER NOT NULL, list TEXT NOT NULL,
    PRIMARY KEY (workflow, version, list),
    FOREIGN KEY (workflow, version) REFERENCES workflow_version (name, version) ON DELETE CASCADE
) STRICT, WITHOUT ROWID;
CREATE INDEX package_list_by_list ON package_list (workflow, list);
