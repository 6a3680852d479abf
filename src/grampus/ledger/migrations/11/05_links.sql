-- Links, version 11: which successes a run or a tick has used. Times are wall milliseconds.

-- stamp: the revision of the newest success; at most 1 if that was before this version. `revision`
-- can't serve for this, because followers use it as their position.
ALTER TABLE data ADD COLUMN stamp INTEGER NOT NULL DEFAULT 0;

-- A run has used the ticks of `used`, a workflow or a task, from `first` to `last`, as they were at
-- the revision `seen`, which is -1 until its wait ends by itself. via: the task that waited, with
-- the path of its sub-run, or '' if the run followed `used`. open: the schedule with `per` whose
-- period the leader has yet to compute, or ''.
CREATE TABLE run_link (
    run TEXT NOT NULL, via TEXT NOT NULL, used TEXT NOT NULL, first INTEGER NOT NULL,
    last INTEGER NOT NULL, seen INTEGER NOT NULL, open TEXT NOT NULL,
    PRIMARY KEY (run, via, used, first)
) STRICT, WITHOUT ROWID;
CREATE INDEX run_link_of_tick ON run_link (used, first) WHERE last = first;
CREATE INDEX run_link_of_range ON run_link (used, last) WHERE last > first;
CREATE INDEX run_link_open ON run_link (open) WHERE open != '';

-- The links of the newest success of `name` for `tick`, which outlive its run. schedule: the full
-- name of the run's schedule, or the workflow if it had none. stale: the stamp that has replaced
-- what it used; 0 if there is none; -1 if a user has accepted that `used` is outdated.
CREATE TABLE tick_link (
    name TEXT NOT NULL, tick INTEGER NOT NULL, schedule TEXT NOT NULL, via TEXT NOT NULL,
    used TEXT NOT NULL, first INTEGER NOT NULL, last INTEGER NOT NULL, stale INTEGER NOT NULL,
    PRIMARY KEY (name, tick, schedule, via, used, first)
) STRICT, WITHOUT ROWID;
CREATE INDEX tick_link_of_tick ON tick_link (used, first, last, stale) WHERE last = first;
CREATE INDEX tick_link_of_range ON tick_link (used, last, stale) WHERE last > first;
CREATE INDEX tick_link_stale ON tick_link (schedule, tick, last) WHERE stale > 0;

-- Has a row until the leader has found the links of the runs from before this version. below: it
-- has yet to look at the runs with a lower `seq`.
CREATE TABLE unlinked (below INTEGER PRIMARY KEY) STRICT;
INSERT INTO unlinked SELECT seq + 1 FROM run ORDER BY seq DESC LIMIT 1;
