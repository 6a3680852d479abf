-- Join tokens that admit any number of workers.
ALTER TABLE join_token ADD COLUMN reusable INTEGER NOT NULL DEFAULT 0;

-- Workers that are forgotten once they have left or vanished.
CREATE TABLE ephemeral_worker (name TEXT PRIMARY KEY) WITHOUT ROWID;

-- leaving: the worker itself has set `draining`, so its next session doesn't inherit that.
-- forgotten: the row only stays to give attempts the name of their worker.
ALTER TABLE session ADD COLUMN leaving INTEGER NOT NULL DEFAULT 0;
ALTER TABLE session ADD COLUMN forgotten INTEGER NOT NULL DEFAULT 0;
CREATE INDEX session_listed ON session (name, id) WHERE forgotten = 0;

-- What the newest ephemeral worker of each group offers: a `WorkerSize` as JSON.
CREATE TABLE worker_size (
    grp TEXT PRIMARY KEY, size BLOB NOT NULL, at INTEGER NOT NULL
) WITHOUT ROWID;
