-- The items whose pattern `*` somebody has chosen. See choices.py.
CREATE TABLE vault_for_all (name TEXT PRIMARY KEY) WITHOUT ROWID;

-- is_earlier: it existed when the cluster first had both users and this apply version. A run has the
-- mark only if it was unfinished, and its workflow lacks it.
ALTER TABLE workflow ADD COLUMN is_earlier INTEGER NOT NULL DEFAULT 0;
ALTER TABLE run ADD COLUMN is_earlier INTEGER NOT NULL DEFAULT 0;
ALTER TABLE note ADD COLUMN is_earlier INTEGER NOT NULL DEFAULT 0;

UPDATE workflow SET is_earlier = 1
WHERE NOT deleted AND name NOT GLOB 'grampus.*' AND 'has_users' IN (SELECT key FROM meta);
UPDATE run SET is_earlier = 1
WHERE state IN ('QUEUED', 'RUNNING', 'PAUSED', 'CANCELLING') AND 'has_users' IN (SELECT key FROM meta)
AND workflow NOT IN (SELECT name FROM workflow WHERE is_earlier);
UPDATE note SET is_earlier = 1
WHERE deleted IS NULL AND kind = 'notebook' AND 'has_users' IN (SELECT key FROM meta);
