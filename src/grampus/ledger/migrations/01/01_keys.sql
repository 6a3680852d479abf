-- Metadata center, version 1. Times are wall milliseconds, durations are milliseconds. meta: values
-- of the ledger as a whole.
CREATE TABLE meta (key TEXT PRIMARY KEY, value) WITHOUT ROWID;

-- One row for each key. session: id of the session that owns the key, or 0.
CREATE TABLE kv (
    key BLOB PRIMARY KEY, value BLOB NOT NULL, created INTEGER NOT NULL, modified INTEGER NOT NULL,
    version INTEGER NOT NULL, session INTEGER NOT NULL
) WITHOUT ROWID;
CREATE INDEX kv_of_session ON kv (session) WHERE session != 0;

-- Changes of keys, for watches. place: order within a revision. value: NULL for a delete.
CREATE TABLE kv_history (
    revision INTEGER NOT NULL, place INTEGER NOT NULL, at INTEGER NOT NULL, key BLOB NOT NULL,
    value BLOB, created INTEGER NOT NULL, version INTEGER NOT NULL, session INTEGER NOT NULL,
    PRIMARY KEY (revision, place)
) WITHOUT ROWID;

-- One row with the counters of the key space. bytes: size of keys and values, with an overhead for
-- each key. rows, row_bytes: size of the history. compacted: a watch can start only after this
-- revision.
CREATE TABLE keyspace (
    id INTEGER PRIMARY KEY CHECK (id = 1), bytes INTEGER NOT NULL, rows INTEGER NOT NULL,
    row_bytes INTEGER NOT NULL, compacted INTEGER NOT NULL
);
INSERT INTO keyspace (id, bytes, rows, row_bytes, compacted) VALUES (1, 0, 0, 0, 0);

-- Live sessions. instance: random id, by which a repeated command is detected. acked: the client
-- has received the answers to all requests up to this number. keys: number of keys that the session
-- owns.
CREATE TABLE cluster_session (
    id INTEGER PRIMARY KEY, instance TEXT NOT NULL UNIQUE, name TEXT NOT NULL,
    ttl INTEGER NOT NULL, opened INTEGER NOT NULL, acked INTEGER NOT NULL, keys INTEGER NOT NULL
);

-- Stored answers to requests of live sessions, which can be repeated.
CREATE TABLE cluster_result (
    session INTEGER NOT NULL, seq INTEGER NOT NULL, answer BLOB NOT NULL,
    PRIMARY KEY (session, seq)
) WITHOUT ROWID;

-- Join tokens. hash: hash of the secret. name: name that the node must have, or ''. used, used_by,
-- key: when the token was used, by which node, and the key that identifies this node.
CREATE TABLE join_token (
    id TEXT PRIMARY KEY, hash TEXT NOT NULL, role TEXT NOT NULL, name TEXT NOT NULL,
    created INTEGER NOT NULL, expires INTEGER NOT NULL, used INTEGER, used_by TEXT NOT NULL,
    key TEXT NOT NULL
) WITHOUT ROWID;
CREATE INDEX join_token_by_end ON join_token (expires, id);

-- Workers that have joined. key: hash of the public key, or of the credential, that the worker
-- presents.
CREATE TABLE worker_key (
    name TEXT PRIMARY KEY, key TEXT NOT NULL, token TEXT NOT NULL, at INTEGER NOT NULL
) WITHOUT ROWID;
