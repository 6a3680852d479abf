-- Fills the tables of version 12 from the runs and versions that the ledger still has.

-- Has a row if there were datasets before this version: the last revision and run of that time.
CREATE TABLE dataset_upgrade (revision INTEGER PRIMARY KEY, run_seq INTEGER NOT NULL) STRICT;
INSERT INTO dataset_upgrade
SELECT (SELECT coalesce(max(stamp), 0) FROM data), (SELECT value FROM meta WHERE key = 'run_seq')
WHERE EXISTS (SELECT 1 FROM dataset);

-- Each writer that has succeeded, once for its own run and once for each parent. The elements of a
-- graph count for their task.
CREATE VIEW earlier_write AS
WITH RECURSIVE level (run, idx, writer, name, trial, wrote, base_trial, base) AS (
    SELECT u.run, u.idx, u.run, u.name, iif(u.wrote IS NULL, u.trial, coalesce(t.trial, '')),
        u.wrote, u.trial, u.version
    FROM dataset_use u LEFT JOIN trial_run t ON t.run = u.run
    WHERE u.writes AND u.idx >= 0 AND (u.wrote IS NOT NULL OR u.version > 0 AND EXISTS (
        SELECT 1 FROM attempt WHERE session = u.session AND n = u.n AND state = 'SUCCEEDED'))
    UNION ALL SELECT o.owner, o.idx, writer, name, trial, wrote, base_trial, base
    FROM level l CROSS JOIN origin o ON o.run = l.run CROSS JOIN run p ON p.id = o.owner
)
SELECT l.*, coalesce(wrote, base) AS version, iif(
    idx < 1048576 OR EXISTS (SELECT 1 FROM call_history WHERE run = l.run), idx, idx / 1048576 - 1
) AS task, NOT EXISTS (
    SELECT 1 FROM origin o CROSS JOIN run p ON p.id = o.owner WHERE o.run = l.run
) AS is_top FROM level l;

INSERT OR IGNORE INTO dataset_write
SELECT w.name, w.wrote, r.workflow, r.tick, r.id, w.writer, '', 1, coalesce(t.backfill, ''), w.base, 0
FROM earlier_write w CROSS JOIN run r ON r.id = w.run LEFT JOIN run_tick t ON t.run = r.id
WHERE w.is_top AND w.trial = '' AND w.wrote IS NOT NULL;

INSERT OR IGNORE INTO dataset_write
SELECT name, version, iif(task = '', '', workflow), 0, iif(task = '', '', run),
    iif(task = '', '', run), '', 1, '', iif(restored, restored, base), 0
FROM dataset_version WHERE trial = '' AND name NOT GLOB '*.records';

INSERT INTO dataset_left
SELECT run, task, name, max(trial), max(version), min(base_trial), min(base), run, ''
FROM earlier_write GROUP BY run, task, name;
DROP VIEW earlier_write;

INSERT INTO tick_version
SELECT t.workflow, t.tick, iif(t.schedule = '', t.workflow, t.schedule), l.name, max(l.version),
    t.workflow, t.tick, t.run, 0, t.run
FROM dataset_left l CROSS JOIN run_tick t ON t.run = l.run
CROSS JOIN data d ON d.name = t.workflow AND d.tick = t.tick
WHERE l.trial = '' AND l.run = (
    SELECT r.id FROM run_tick o CROSS JOIN run r ON r.id = o.run
    WHERE o.workflow = t.workflow AND o.tick = t.tick AND o.schedule = t.schedule
    AND r.state = 'SUCCEEDED'
    AND EXISTS (SELECT 1 FROM dataset_left WHERE run = r.id AND name = l.name)
    ORDER BY r.ended DESC, r.seq DESC LIMIT 1
) GROUP BY l.run, l.name;
