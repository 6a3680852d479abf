-- A repair is a row of `backfill` with selected = 'repair', which has no ticks of its own.
-- `until` is the newest tick that it is about.
CREATE TABLE repair (
    id TEXT PRIMARY KEY REFERENCES backfill (id) ON DELETE CASCADE, scope BLOB NOT NULL,
    is_open INTEGER NOT NULL, until INTEGER NOT NULL
) STRICT;
-- The dates that it has run, or has had to leave. `was` is the state in which it found them.
CREATE TABLE repair_date (
    repair TEXT NOT NULL REFERENCES backfill (id) ON DELETE CASCADE, schedule TEXT NOT NULL,
    tick INTEGER NOT NULL, run TEXT NOT NULL, state TEXT NOT NULL, runs INTEGER NOT NULL,
    was TEXT NOT NULL, reason TEXT NOT NULL, at INTEGER NOT NULL,
    PRIMARY KEY (repair, schedule, tick)
) STRICT, WITHOUT ROWID;
CREATE INDEX repair_date_by_run ON repair_date (run);
CREATE INDEX repair_date_by_date ON repair_date (schedule, tick);
