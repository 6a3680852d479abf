-- Datasets, version 11. Times are wall milliseconds. trial: the run whose private versions these
-- are, or '' for the real ones.

-- numbered: the highest number that a version has had. The row outlives a deletion, so that a name
-- such as shop@41 never gets another meaning.
CREATE TABLE dataset (
    name TEXT NOT NULL, trial TEXT NOT NULL, numbered INTEGER NOT NULL, PRIMARY KEY (name, trial)
) STRICT, WITHOUT ROWID;
CREATE INDEX dataset_by_trial ON dataset (trial) WHERE trial != '';

-- base: the latest version when it was added, or 0. hash to path: its `Content`. added: new bytes.
-- An attempt wrote it if `task` is set. Otherwise `author` has put it, perhaps from a task of `run`,
-- or as a copy of the version `restored`. The root index comes last, so that lists needn't read it.
CREATE TABLE dataset_version (
    name TEXT NOT NULL, trial TEXT NOT NULL, version INTEGER NOT NULL, base INTEGER NOT NULL,
    at INTEGER NOT NULL, keep INTEGER, added INTEGER NOT NULL,
    run TEXT NOT NULL, workflow TEXT NOT NULL, task TEXT NOT NULL, attempt INTEGER NOT NULL,
    worker TEXT NOT NULL, author TEXT NOT NULL, request TEXT NOT NULL, restored INTEGER NOT NULL,
    hash TEXT NOT NULL, size INTEGER NOT NULL, files INTEGER NOT NULL, path TEXT NOT NULL,
    data BLOB,
    PRIMARY KEY (name, trial, version)
) STRICT, WITHOUT ROWID;

-- The versions from `first` to `last` need the blob. `last` is NULL while the latest one does. So a
-- commit writes rows only for what it has changed.
CREATE TABLE dataset_blob (
    name TEXT NOT NULL, trial TEXT NOT NULL, hash TEXT NOT NULL, first INTEGER NOT NULL,
    last INTEGER,
    PRIMARY KEY (name, trial, hash, first)
) STRICT, WITHOUT ROWID;
CREATE INDEX dataset_blob_by_hash ON dataset_blob (hash);

-- The blobs that deleted versions have needed. Servers remove them sooner than other blobs.
CREATE TABLE dataset_released (hash TEXT PRIMARY KEY, at INTEGER NOT NULL) STRICT, WITHOUT ROWID;
CREATE INDEX dataset_released_by_time ON dataset_released (at);

-- The live attempt that holds a dataset.
CREATE TABLE dataset_writer (
    name TEXT NOT NULL, trial TEXT NOT NULL, session INTEGER NOT NULL, n INTEGER NOT NULL,
    PRIMARY KEY (name, trial)
) STRICT, WITHOUT ROWID;

-- The version that a task or element has got; 0 for a writer that creates the dataset. idx: -1 if
-- a task has read it through the API, and -2 if one has put a version on top of it. session, n: the
-- last attempt of a writer. change: what that attempt offers, until its success counts. wrote: the
-- version that it has added then.
CREATE TABLE dataset_use (
    run TEXT NOT NULL, idx INTEGER NOT NULL, name TEXT NOT NULL, trial TEXT NOT NULL,
    version INTEGER NOT NULL, round INTEGER NOT NULL, at INTEGER NOT NULL, writes INTEGER NOT NULL,
    session INTEGER NOT NULL, n INTEGER NOT NULL, wrote INTEGER, change BLOB,
    PRIMARY KEY (run, idx, name, trial, version)
) STRICT, WITHOUT ROWID;
CREATE INDEX dataset_use_by_version ON dataset_use (name, trial, version);

-- The runs that use the private versions of a trial: itself, and whatever it has started.
CREATE TABLE trial_run (run TEXT PRIMARY KEY, trial TEXT NOT NULL) STRICT, WITHOUT ROWID;
CREATE INDEX trial_run_by_trial ON trial_run (trial);

-- The waiting events that such runs have sent. A sender can be deleted before its event starts a run.
CREATE TABLE trial_event (event INTEGER PRIMARY KEY, trial TEXT NOT NULL) STRICT;

-- The real runs and backfills that a trial has set going. They can't change datasets.
CREATE TABLE trial_effect (id TEXT PRIMARY KEY, trial TEXT NOT NULL) STRICT, WITHOUT ROWID;
