-- The due dates whose newest run hasn't succeeded (date_states/rows.py). It begins with the runs in
-- flight, so every earlier gap counts as accepted.
CREATE TABLE open_date (
    schedule TEXT NOT NULL, tick INTEGER NOT NULL, last INTEGER NOT NULL, kind TEXT NOT NULL,
    run TEXT NOT NULL DEFAULT '', reason TEXT NOT NULL DEFAULT '', at INTEGER NOT NULL,
    failures INTEGER NOT NULL DEFAULT 0, per TEXT NOT NULL DEFAULT '',
    PRIMARY KEY (schedule, tick, last)
) STRICT, WITHOUT ROWID;
CREATE INDEX follower_name_by_name ON follower_name (name);

INSERT OR REPLACE INTO open_date (schedule, tick, last, kind, run, at)
SELECT iif(t.schedule = '', t.workflow, t.schedule), t.tick, t.tick, 'active', r.id, r.created
FROM run r CROSS JOIN run_tick t ON t.run = r.id
WHERE r.state IN ('QUEUED', 'RUNNING', 'PAUSED', 'CANCELLING') ORDER BY r.seq;
