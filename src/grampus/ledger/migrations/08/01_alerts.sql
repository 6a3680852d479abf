-- Alerts, since apply version 8. A notification can also have the state `stopped`, see loops.py.

-- parts: what became of each recipient or event of a message that has not arrived whole, as JSON; or
-- ''. partial: 1 if at least one of them was accepted.
ALTER TABLE notification ADD COLUMN parts TEXT NOT NULL DEFAULT '';
ALTER TABLE notification ADD COLUMN partial INTEGER NOT NULL DEFAULT 0;

-- chain: the earlier alerts that have led to this one, see chains.py.
ALTER TABLE alert ADD COLUMN chain TEXT NOT NULL DEFAULT '';

-- What alerts have led to. id: of a run or a backfill, or `event REVISION`. guesses: how many steps
-- since the newest alert were inferred from the time of a request. at: when it was stored.
CREATE TABLE alert_effect (
    id TEXT PRIMARY KEY, chain TEXT NOT NULL, guesses INTEGER NOT NULL, at INTEGER NOT NULL
) WITHOUT ROWID;
CREATE INDEX alert_effect_by_time ON alert_effect (at, id);
