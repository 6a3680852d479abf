-- Reloads, skipped writers and snapshots, version 13.

-- If a run by hand has reloaded the date, `version` and `top` are that run's, and this is the version
-- that the date's own run had left. Only undoing the latter undoes the date.
ALTER TABLE tick_version ADD COLUMN before_reload INTEGER;

-- The base of each writer that has ended without writing, for example because it was skipped. It is a
-- real version, or 0. Reruns copy these rows.
CREATE TABLE dataset_skip (
    run TEXT NOT NULL, idx INTEGER NOT NULL, name TEXT NOT NULL, version INTEGER NOT NULL,
    PRIMARY KEY (run, idx, name)
) STRICT, WITHOUT ROWID;

-- What a reader of an unfinished run is going to get, because it was ready when another one started.
CREATE TABLE dataset_snapshot (
    run TEXT NOT NULL, idx INTEGER NOT NULL, name TEXT NOT NULL, trial TEXT NOT NULL,
    version INTEGER NOT NULL, warning TEXT NOT NULL,
    PRIMARY KEY (run, idx, name)
) STRICT, WITHOUT ROWID;
CREATE INDEX dataset_snapshot_by_version ON dataset_snapshot (name, trial, version);
