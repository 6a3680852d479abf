-- Which version a task gets, version 12. `top` is a run that is no sub-run. It stands for all of its
-- sub-runs, and `workflow` and `tick` are its own.

-- The runs that use datasets, also through sub-workflows, and were created under this version.
-- usages: the `Usage` of each task that starts a workflow, by index, as JSON.
CREATE TABLE dataset_run (run TEXT PRIMARY KEY, usages BLOB NOT NULL) STRICT;

-- The datasets that those runs read or write.
CREATE TABLE dataset_user (
    run TEXT NOT NULL, name TEXT NOT NULL, PRIMARY KEY (run, name)
) STRICT, WITHOUT ROWID;
CREATE INDEX dataset_user_by_name ON dataset_user (name);

-- Who added the newest real versions, even if they have expired. A put has no workflow. repair: the
-- backfill or top run, if it wasn't the first try for its tick.
-- parent: the version that it has built on, or gone back to. is_undone: the latest version doesn't
-- descend from it.
CREATE TABLE dataset_write (
    name TEXT NOT NULL, version INTEGER NOT NULL, workflow TEXT NOT NULL, tick INTEGER NOT NULL,
    top TEXT NOT NULL, run TEXT NOT NULL, repair TEXT NOT NULL, round INTEGER NOT NULL,
    backfill TEXT NOT NULL, parent INTEGER NOT NULL, is_undone INTEGER NOT NULL,
    PRIMARY KEY (name, version)
) STRICT, WITHOUT ROWID;
CREATE INDEX dataset_write_by_top ON dataset_write (name, top, round, version);
CREATE INDEX dataset_write_by_workflow ON dataset_write (name, workflow, version);

-- The last version that a task or call has left, with its elements and sub-runs, and the first one
-- that it has built on. A rerun copies the rows of the tasks that it reuses. draft: the line that
-- has yet to be published for this write to count, or ''.
CREATE TABLE dataset_left (
    run TEXT NOT NULL, idx INTEGER NOT NULL, name TEXT NOT NULL, trial TEXT NOT NULL,
    version INTEGER NOT NULL, base_trial TEXT NOT NULL, base INTEGER NOT NULL, top TEXT NOT NULL,
    draft TEXT NOT NULL,
    PRIMARY KEY (run, idx, name)
) STRICT, WITHOUT ROWID;
CREATE INDEX dataset_left_by_draft ON dataset_left (draft) WHERE draft != '';

-- The oldest version that a task or call has read, with its elements and sub-runs, unless it has
-- asked for the latest. Reruns copy these rows too.
CREATE TABLE dataset_seen (
    run TEXT NOT NULL, idx INTEGER NOT NULL, name TEXT NOT NULL, version INTEGER NOT NULL,
    PRIMARY KEY (run, idx, name)
) STRICT, WITHOUT ROWID;

-- What the success of `used`, a workflow or task, hands on for the tick `date`: the last version
-- that each workflow before it has left. schedule: as in `tick_link`. is_late: it comes from a
-- backfill or rerun, so its dependents may not start by themselves. run: the one that succeeded.
CREATE TABLE tick_version (
    used TEXT NOT NULL, date INTEGER NOT NULL, schedule TEXT NOT NULL, name TEXT NOT NULL,
    version INTEGER NOT NULL, workflow TEXT NOT NULL, tick INTEGER NOT NULL, top TEXT NOT NULL,
    is_late INTEGER NOT NULL, run TEXT NOT NULL,
    PRIMARY KEY (used, date, schedule, name, workflow)
) STRICT, WITHOUT ROWID;
CREATE INDEX tick_version_by_version ON tick_version (name, version);

-- The runs whose turn it is. A dataset has several if sub-runs take turns within their parent's.
-- at: when the turn began, or one of the run's writers last ended.
CREATE TABLE dataset_hold (
    name TEXT NOT NULL, trial TEXT NOT NULL, run TEXT NOT NULL, at INTEGER NOT NULL,
    PRIMARY KEY (name, trial, run)
) STRICT, WITHOUT ROWID;
CREATE INDEX dataset_hold_by_run ON dataset_hold (run);

-- The atomic runs that haven't published. line: what their drafts have in the column `trial`.
CREATE TABLE atomic_run (run TEXT PRIMARY KEY, line TEXT NOT NULL) STRICT, WITHOUT ROWID;
CREATE INDEX atomic_run_by_line ON atomic_run (line);

-- The datasets whose writers have succeeded in a line. run: the one that may publish it. base_trial,
-- base: the version that has to be the latest then.
CREATE TABLE dataset_draft (
    line TEXT NOT NULL, name TEXT NOT NULL, run TEXT NOT NULL, base_trial TEXT NOT NULL,
    base INTEGER NOT NULL,
    PRIMARY KEY (line, name)
) STRICT, WITHOUT ROWID;
CREATE INDEX dataset_draft_by_run ON dataset_draft (run);

-- The datasets whose versions have expired early, until their next writer has been warned.
CREATE TABLE dataset_shortage (name TEXT PRIMARY KEY) STRICT, WITHOUT ROWID;
