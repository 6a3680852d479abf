-- Periods, accepted dates, renames and prunes, version 12. Times are wall milliseconds.
-- A row of `data` without a run is a tick that a user has accepted.

-- The workflows and tasks that a wait with a `period` has asked for. task: '' for the workflow.
CREATE TABLE period_name (
    workflow TEXT NOT NULL, task TEXT NOT NULL, PRIMARY KEY (workflow, task)
) STRICT, WITHOUT ROWID;

-- Their newest run in each quarter of an hour, by its tick. The row outlives the run. state: see
-- `period_runs`. revision: when that changed. stamp: as in `data`, for runs without a planned tick.
CREATE TABLE period_run (
    name TEXT NOT NULL, quarter INTEGER NOT NULL, tick INTEGER NOT NULL, run TEXT NOT NULL,
    state TEXT NOT NULL, revision INTEGER NOT NULL, stamp INTEGER NOT NULL DEFAULT 0,
    PRIMARY KEY (name, quarter)
) STRICT, WITHOUT ROWID;

-- Accepted times in which a workflow has no planned ticks. They have no time zone: `first` and
-- `last` are what the clock of a waiting run shows, written as if it were in UTC.
CREATE TABLE accepted_time (
    workflow TEXT NOT NULL, last INTEGER NOT NULL, first INTEGER NOT NULL,
    revision INTEGER NOT NULL, at INTEGER NOT NULL, PRIMARY KEY (workflow, last, first)
) STRICT, WITHOUT ROWID;

-- The runs of `name` with a version above `after`, up to `version`, count for the workflow `heir`.
CREATE TABLE former_name (
    name TEXT NOT NULL, version INTEGER NOT NULL, after INTEGER NOT NULL, heir TEXT NOT NULL,
    PRIMARY KEY (name, version)
) STRICT, WITHOUT ROWID;
CREATE INDEX former_name_by_heir ON former_name (heir);

-- Pruned workflows whose dates are only hidden. number: that of the source before it pruned them.
CREATE TABLE pruned_workflow (
    workflow TEXT PRIMARY KEY, version INTEGER NOT NULL, source TEXT NOT NULL,
    number INTEGER NOT NULL, at INTEGER NOT NULL
) STRICT, WITHOUT ROWID;

-- What publishing this version has done to the workflow's dates, for its author.
CREATE TABLE date_note (
    workflow TEXT PRIMARY KEY, version INTEGER NOT NULL, text TEXT NOT NULL
) STRICT, WITHOUT ROWID;

-- The last run of each workflow's newest finished date, and the same among its successes.
CREATE TABLE newest_date (
    workflow TEXT PRIMARY KEY, date INTEGER NOT NULL, run TEXT NOT NULL,
    has_failed INTEGER NOT NULL, success_date INTEGER NOT NULL, success_seq INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
