-- Kept events and groups, version 13.

-- stage: a `Stage`. grp: the value of `overlap_by`, or ''. size: what the event counts for in
-- `event_backlog`. is_charged: it counts towards `topic_bytes`, the limit that refuses senders.
ALTER TABLE event_start ADD COLUMN stage TEXT NOT NULL DEFAULT '';
ALTER TABLE event_start ADD COLUMN grp TEXT NOT NULL DEFAULT '';
ALTER TABLE event_start ADD COLUMN size INTEGER NOT NULL DEFAULT 0;
ALTER TABLE event_start ADD COLUMN is_charged INTEGER NOT NULL DEFAULT 1;
ALTER TABLE topic_event ADD COLUMN is_charged INTEGER NOT NULL DEFAULT 1;
CREATE INDEX event_start_ready ON event_start (schedule, event)
    WHERE outcome = 'waiting' AND stage != 'held';
CREATE INDEX event_start_kept ON event_start (schedule, event) WHERE stage = 'kept';
CREATE INDEX event_start_kept_of_event ON event_start (event) WHERE stage = 'kept';
CREATE INDEX event_start_kept_by_time ON event_start (at) WHERE stage = 'kept';
CREATE INDEX event_start_in_group ON event_start (schedule, grp, event) WHERE stage != '';

-- The totals of a schedule's events in each stage but ''.
CREATE TABLE event_backlog (
    schedule TEXT NOT NULL, stage TEXT NOT NULL, count INTEGER NOT NULL, size INTEGER NOT NULL,
    PRIMARY KEY (schedule, stage)
) STRICT, WITHOUT ROWID;

-- The unfinished runs of events that have a group.
CREATE TABLE event_group_run (
    run TEXT PRIMARY KEY, schedule TEXT NOT NULL, grp TEXT NOT NULL
) STRICT, WITHOUT ROWID;
CREATE INDEX event_group_run_by_group ON event_group_run (schedule, grp);

-- A run's params that are blobs (`large_params.py`). hash: NULL if its placeholder names none that the
-- workflow has got from an event.
CREATE TABLE large_param (
    run TEXT NOT NULL, name TEXT NOT NULL, workflow TEXT NOT NULL, hash TEXT, size INTEGER NOT NULL,
    PRIMARY KEY (run, name)
) STRICT, WITHOUT ROWID;
CREATE INDEX large_param_by_hash ON large_param (hash, workflow);

-- The ticks of followers that come from an event, and that a pause or an error has stopped.
-- run: the one that it follows. is_due: it has been replayed, and waits for the leader.
CREATE TABLE kept_tick (
    schedule TEXT NOT NULL, tick INTEGER NOT NULL, event INTEGER NOT NULL, run TEXT NOT NULL,
    is_due INTEGER NOT NULL, at INTEGER NOT NULL, PRIMARY KEY (schedule, tick)
) STRICT, WITHOUT ROWID;
CREATE INDEX kept_tick_by_event ON kept_tick (schedule, is_due, event);
CREATE INDEX kept_tick_by_time ON kept_tick (at);
