-- Backfills, since apply version 5. Times are wall milliseconds.

-- One row for each backfill. seq: increases with each. schedule: name of the schedule whose planned
-- ticks it takes. params: values that were given, as JSON. selected: which ticks get a run: `missing`,
-- `failed` or `all`. first, last: the first and the last planned tick. ticks: how many there are.
-- next_tick: the next one to decide, or NULL. again: the next tick to run again because it did not
-- succeed, up to again_until, or NULL. passed: ticks that were left out. open, succeeded, failed,
-- cancelled: ticks by the state of their run. failures: since it was started or resumed. changed_by: who
-- paused or cancelled it; '' if it did so itself.
CREATE TABLE backfill (
    id TEXT PRIMARY KEY, seq INTEGER NOT NULL, schedule TEXT NOT NULL, workflow TEXT NOT NULL,
    version INTEGER NOT NULL, params BLOB NOT NULL, selected TEXT NOT NULL,
    first INTEGER NOT NULL, last INTEGER NOT NULL, ticks INTEGER NOT NULL,
    max_parallel INTEGER NOT NULL, max_failed INTEGER NOT NULL,
    state TEXT NOT NULL, changed_by TEXT NOT NULL DEFAULT '',
    next_tick INTEGER, again INTEGER, again_until INTEGER,
    passed INTEGER NOT NULL DEFAULT 0, open INTEGER NOT NULL DEFAULT 0,
    succeeded INTEGER NOT NULL DEFAULT 0, failed INTEGER NOT NULL DEFAULT 0,
    cancelled INTEGER NOT NULL DEFAULT 0, failures INTEGER NOT NULL DEFAULT 0,
    author TEXT NOT NULL, created INTEGER NOT NULL, ended INTEGER
) WITHOUT ROWID;
CREATE UNIQUE INDEX backfill_by_seq ON backfill (seq);
CREATE INDEX backfill_unfinished ON backfill (workflow, seq) WHERE ended IS NULL;
CREATE INDEX backfill_open ON backfill (workflow) WHERE open > 0;
CREATE INDEX backfill_by_end ON backfill (ended) WHERE ended IS NOT NULL;

-- The ticks for which a backfill has made a run. run: the newest one, or '' if its params could not be
-- computed. state: OPEN until the run has ended, then the state of the run. tries: number of runs.
CREATE TABLE backfill_tick (
    backfill TEXT NOT NULL, tick INTEGER NOT NULL, run TEXT NOT NULL, state TEXT NOT NULL,
    tries INTEGER NOT NULL, reason TEXT NOT NULL,
    PRIMARY KEY (backfill, tick)
) WITHOUT ROWID;
CREATE INDEX backfill_tick_by_state ON backfill_tick (backfill, state, tick);
