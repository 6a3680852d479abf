-- Repairs are backfills that rerun a part of each tick's run. tasks: the selected ones, separated by
-- commas. without_run: `stop`, `skip` or `run`, for ticks that have no run. dependents: 1 if the
-- repair extends to other workflows. cause: the backfill or run whose dependents this one reruns.
ALTER TABLE backfill ADD COLUMN tasks TEXT NOT NULL DEFAULT '';
ALTER TABLE backfill ADD COLUMN without_run TEXT NOT NULL DEFAULT 'stop';
ALTER TABLE backfill ADD COLUMN dependents INTEGER NOT NULL DEFAULT 0;
ALTER TABLE backfill ADD COLUMN cause TEXT NOT NULL DEFAULT '';

-- The ticks of a backfill that has a cause. needs: the repairs that have to succeed first, as JSON.
-- is_started: 1 if a task or an event has started the run, so that the repair may start it again.
CREATE TABLE backfill_dependent (
    backfill TEXT NOT NULL REFERENCES backfill (id) ON DELETE CASCADE, tick INTEGER NOT NULL,
    run TEXT NOT NULL, tasks TEXT NOT NULL, needs BLOB NOT NULL, is_started INTEGER NOT NULL,
    PRIMARY KEY (backfill, tick)
) WITHOUT ROWID;
CREATE INDEX backfill_dependent_by_tick ON backfill_dependent (tick);
