-- Heartbeats that fail, since apply version 4. connection: its name. since: when that began, in wall
-- milliseconds.
CREATE TABLE heartbeat_failure (
    connection TEXT PRIMARY KEY, since INTEGER NOT NULL, error TEXT NOT NULL
) WITHOUT ROWID;
