-- user: who opened the session, '' if that wasn't a user, or NULL if it is older than this column.
-- revoked: 1 after one of its locks was broken. No keep-alive is confirmed from then on.
ALTER TABLE cluster_session ADD COLUMN user TEXT;
ALTER TABLE cluster_session ADD COLUMN revoked INTEGER NOT NULL DEFAULT 0;

-- Since when each lock has had its present holder. queue: the prefix of the lock's keys.
CREATE TABLE lock_holder (
    queue BLOB PRIMARY KEY, token INTEGER NOT NULL, since INTEGER NOT NULL
) WITHOUT ROWID;

-- The URLs of the gateways that the keys below /servers/ name.
CREATE TABLE gateway (url TEXT PRIMARY KEY) WITHOUT ROWID;
