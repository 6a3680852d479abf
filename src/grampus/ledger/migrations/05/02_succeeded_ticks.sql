-- Which planned ticks have succeeded, since apply version 5. Times are wall milliseconds.

-- Runs that stand for a planned tick of their workflow, whatever became of them. schedule: full name of
-- the schedule if the workflow has several, else ''. backfill: to which the run belongs, or ''.
CREATE TABLE run_tick (
    run TEXT PRIMARY KEY, workflow TEXT NOT NULL, tick INTEGER NOT NULL,
    schedule TEXT NOT NULL DEFAULT '', backfill TEXT NOT NULL DEFAULT ''
) WITHOUT ROWID;
CREATE INDEX run_tick_by_tick ON run_tick (workflow, tick, run);

-- Ticks that have succeeded. name: of the workflow, `load`, or of one of its tasks, `load/orders`. For one
-- of several schedules there is another row, `load:eu`.
-- revision: of the event that says so. run: the first run that succeeded, and at: when. follows: 1 if
-- workflows that come after this one start a run for the tick.
CREATE TABLE data (
    name TEXT NOT NULL, tick INTEGER NOT NULL, revision INTEGER NOT NULL, run TEXT NOT NULL,
    at INTEGER NOT NULL, follows INTEGER NOT NULL,
    PRIMARY KEY (name, tick)
) WITHOUT ROWID;
CREATE INDEX data_by_revision ON data (name, revision);

-- The names in `data`. ticks: how many rows they have. Tasks have a name here once a workflow waits for
-- them; other tasks are not recorded.
CREATE TABLE data_name (name TEXT PRIMARY KEY, ticks INTEGER NOT NULL) WITHOUT ROWID;

-- The newest ticks of the schedules that exist, and runs of ticks that are not over.
INSERT INTO run_tick (run, workflow, tick)
SELECT r.id, r.workflow, r.tick FROM schedule s
JOIN tick t ON t.workflow = s.workflow AND t.tick >= coalesce((SELECT n.tick FROM tick n
    WHERE n.workflow = s.workflow ORDER BY n.tick DESC LIMIT 1 OFFSET 99), 0)
JOIN run r ON r.id = t.run AND r.tick = t.tick AND r.workflow = s.workflow;
INSERT OR IGNORE INTO run_tick (run, workflow, tick)
SELECT r.id, r.workflow, r.tick FROM run r JOIN tick t ON t.workflow = r.workflow
    AND t.tick = r.tick AND t.run = r.id
WHERE r.state IN ('QUEUED', 'RUNNING', 'PAUSED', 'CANCELLING');
INSERT INTO data (name, tick, revision, run, at, follows)
SELECT t.workflow, t.tick, 0, r.id, r.ended, 0 FROM run_tick t JOIN run r ON r.id = t.run
WHERE r.state = 'SUCCEEDED';
INSERT INTO data_name (name, ticks) SELECT name, count(*) FROM data GROUP BY name;
