-- account: whose share a key or session counts for (`shares.py`). It is '' for nodes, for the node's
-- token, and for whatever is older than this column.
ALTER TABLE kv ADD COLUMN account TEXT NOT NULL DEFAULT '';
ALTER TABLE cluster_session ADD COLUMN account TEXT NOT NULL DEFAULT '';
CREATE INDEX cluster_session_of_account ON cluster_session (account);

-- The part of `keyspace.bytes` that each account holds. The rest is that of ''.
CREATE TABLE key_share (account TEXT PRIMARY KEY, bytes INTEGER NOT NULL) WITHOUT ROWID;

-- has_all_keys: the version was in use while all keys were shared, so its tasks may still use those
-- of other teams.
ALTER TABLE version_scope ADD COLUMN has_all_keys INTEGER NOT NULL DEFAULT 0;
UPDATE version_scope SET has_all_keys = 1
WHERE pattern <> '*'
AND (workflow, version) IN (
    SELECT name, version FROM workflow WHERE NOT deleted
    UNION SELECT workflow, version FROM run
    WHERE state IN ('QUEUED', 'RUNNING', 'PAUSED', 'CANCELLING'))
AND EXISTS (
    SELECT 1 FROM access a
    WHERE a.role = 'author' AND a.pattern <> '*' AND a.pattern NOT GLOB version_scope.pattern);
