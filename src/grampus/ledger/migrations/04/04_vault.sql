-- Secrets and connections, since apply version 4. Times are wall milliseconds. The ledger has no key
-- that opens `wrapped` or `sealed`: see server/vault/.

-- Vault keys, encrypted with root keys that only servers have; one row for each root. number: keys
-- count from 1, and the highest one encrypts new items.
CREATE TABLE vault_key (
    id TEXT NOT NULL, root TEXT NOT NULL, wrapped BLOB NOT NULL, number INTEGER NOT NULL,
    created INTEGER NOT NULL, PRIMARY KEY (id, root)
) WITHOUT ROWID;

-- Vault keys of which a user has a copy for backups, since when, and by whom.
CREATE TABLE vault_key_backup (
    id TEXT PRIMARY KEY, taken INTEGER NOT NULL, author TEXT NOT NULL
) WITHOUT ROWID;

-- name: as in templates, `secrets.NAME` or `connections.NAME`. scope: the pattern of workflows that
-- may read it. kind: `secret`, or that of the connection. fields: those in clear, as JSON. key: the
-- vault key that opens `sealed`. stamp: revision of the last change.
CREATE TABLE vault_item (
    name TEXT NOT NULL, scope TEXT NOT NULL, kind TEXT NOT NULL, fields BLOB NOT NULL,
    key TEXT NOT NULL, sealed BLOB NOT NULL, stamp INTEGER NOT NULL, changed INTEGER NOT NULL,
    author TEXT NOT NULL, PRIMARY KEY (name, scope)
) WITHOUT ROWID;
