-- One row for each dynamic run that has started. `calls` and `ends` count its calls and outcomes.
-- `cancelled` is the position of the run's cancellation among the outcomes, and `cut` is the
-- position from which a retry discards them.
CREATE TABLE call_history (
    run TEXT PRIMARY KEY, calls INTEGER NOT NULL, ends INTEGER NOT NULL, cancelled INTEGER,
    cut INTEGER
) WITHOUT ROWID;

-- `idx` is the call's element. Timers and clock readings have `due` instead.
CREATE TABLE call (
    run TEXT NOT NULL, number INTEGER NOT NULL, idx INTEGER, due INTEGER, end_order INTEGER,
    cancelled INTEGER NOT NULL, made INTEGER NOT NULL, ended INTEGER,
    task TEXT NOT NULL, digest TEXT NOT NULL, made_after INTEGER NOT NULL, line TEXT NOT NULL,
    preview TEXT NOT NULL, inputs BLOB NOT NULL, encoding TEXT NOT NULL, blob TEXT,
    size INTEGER NOT NULL, data BLOB NOT NULL,
    PRIMARY KEY (run, number)
) WITHOUT ROWID;
CREATE UNIQUE INDEX call_by_element ON call (run, idx);
CREATE INDEX call_by_end ON call (run, end_order, due);
