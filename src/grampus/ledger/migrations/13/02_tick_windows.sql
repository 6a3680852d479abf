-- Windows and their coverage, version 13. Times are wall milliseconds.

-- The newest ticks of each schedule, by its full name. The rows outlive the runs.
-- workflow, version: the definition that gave the tick its window. start: of that window, if known.
-- was_due: 1 if the schedule itself has reached the tick.
-- loaded_from: the earliest time from which a success has loaded it; NULL without a success.
-- reach: `tick.covered` for the ticks after it; NULL if an earlier row decides that.
-- has_caught_up: 1 if a success has loaded from a `tick.covered` before its window.
CREATE TABLE tick_window (
    schedule TEXT NOT NULL, tick INTEGER NOT NULL, workflow TEXT NOT NULL, version INTEGER NOT NULL,
    start INTEGER, was_due INTEGER NOT NULL DEFAULT 0, loaded_from INTEGER, reach INTEGER,
    has_caught_up INTEGER NOT NULL DEFAULT 0,
    PRIMARY KEY (schedule, tick)
) STRICT, WITHOUT ROWID;
CREATE INDEX tick_window_reach ON tick_window (schedule, tick, reach) WHERE reach IS NOT NULL;
CREATE INDEX tick_window_caught_up ON tick_window (schedule, tick, loaded_from) WHERE has_caught_up;

-- schedule: whose coverage the run's success extends, or ''. start: of what it loads, if known.
-- covered: its `tick.covered`; NULL if that is the start of its window, or it hasn't started yet.
CREATE TABLE run_coverage (
    run TEXT PRIMARY KEY, schedule TEXT NOT NULL, start INTEGER, covered INTEGER
) STRICT, WITHOUT ROWID;

-- Each schedule begins with its 100 newest successes, and the other ticks since the first of them.
-- Their windows weren't stored, so a success counts from the known tick before it.
WITH plan AS MATERIALIZED (
    SELECT s.workflow AS schedule, w.name AS workflow, w.version AS newest,
        coalesce(x.version, 0) AS deleted_version, coalesce(x.at, 0) AS deleted_at,
        max(
            coalesce((SELECT min(tick) FROM (SELECT tick FROM data
                WHERE name = replace(s.workflow, '/', ':') ORDER BY tick DESC LIMIT 100)), 0),
            coalesce((SELECT tick FROM tick
                WHERE workflow = s.workflow ORDER BY tick DESC LIMIT 1 OFFSET 999), 0)
        ) AS since
    FROM schedule s
    JOIN workflow w ON w.name = substr(s.workflow, 1, instr(s.workflow || '/', '/') - 1)
    LEFT JOIN workflow_deletion x ON x.workflow = w.name
), known (schedule, tick, at, version, was_due, is_done) AS (
    SELECT p.schedule, t.last, t.at, NULL, 1, 0 FROM plan p CROSS JOIN tick t
    WHERE t.workflow = p.schedule AND t.tick >= p.since AND t.at > p.deleted_at
    UNION ALL
    SELECT p.schedule, d.tick, d.at, NULL, 0, 1 FROM plan p CROSS JOIN data d
    WHERE d.name = replace(p.schedule, '/', ':') AND d.tick >= coalesce((SELECT max(tick) FROM data
        WHERE name = replace(p.schedule, '/', ':') AND tick <= p.since), 0)
    UNION ALL
    SELECT p.schedule, t.tick, r.created, r.version, 0, r.state = 'SUCCEEDED'
    FROM plan p CROSS JOIN run_tick t CROSS JOIN run r ON r.id = t.run
    WHERE t.workflow = p.workflow AND t.tick >= p.since AND r.version > p.deleted_version
    AND p.schedule IN (t.schedule, p.workflow)
), merged AS (
    SELECT schedule, tick, min(at) AS at, min(version) AS version, max(was_due) AS was_due,
        max(is_done) AS is_done
    FROM known GROUP BY schedule, tick
)
INSERT INTO tick_window (schedule, tick, workflow, version, was_due, loaded_from, reach)
SELECT schedule, tick, p.workflow,
    coalesce(m.version, (SELECT max(v.version) FROM workflow_version v
        WHERE v.name = p.workflow AND v.trial = 0 AND v.applied_at <= m.at), p.newest),
    was_due,
    iif(is_done, lag(tick, 1, tick) OVER earlier, NULL),
    iif(min(is_done) OVER earlier OR row_number() OVER earlier = 1 AND m.version, tick, NULL)
FROM merged m JOIN plan p USING (schedule)
WINDOW earlier AS (PARTITION BY schedule ORDER BY tick);
