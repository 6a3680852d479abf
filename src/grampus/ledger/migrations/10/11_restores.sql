-- The newest restore, since apply version 10. revision: the last one of its snapshot. started: when
-- the restored cluster first had a leader, or NULL. holds: 1 while new runs for old ticks and events
-- are held.
CREATE TABLE restore (
    id INTEGER PRIMARY KEY, revision INTEGER NOT NULL, started INTEGER, holds INTEGER NOT NULL
);

-- The schedules of that snapshot. first: their earliest tick that the original cluster may have run
-- since.
CREATE TABLE restored_schedule (name TEXT PRIMARY KEY, first INTEGER NOT NULL) WITHOUT ROWID;

-- The backfills that were unfinished in a snapshot.
CREATE TABLE restored_backfill (id TEXT PRIMARY KEY) WITHOUT ROWID;

-- Runs that wait for an admin's decision. A QUEUED one becomes PAUSED when it starts.
CREATE TABLE held_run (run TEXT PRIMARY KEY) WITHOUT ROWID;
