-- The alerts about expiry that a channel has got, since apply version 10. See `ReportExpiry`.
-- `meta` has `last_snapshot`, `snapshot_max_age`, `snapshot_rule_since` and `authority` once they
-- are set.
CREATE TABLE expiry_notice (
    key TEXT NOT NULL, channel TEXT NOT NULL, at INTEGER NOT NULL, PRIMARY KEY (key, channel)
) WITHOUT ROWID;
CREATE INDEX expiry_notice_by_time ON expiry_notice (at);
