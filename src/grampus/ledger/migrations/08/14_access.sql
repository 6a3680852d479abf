-- Users, grants, tokens and the audit log, since apply version 8. Times are wall milliseconds.
-- `meta` has `has_users` and `access_revision` after the first change.

-- See `domain.access.people.Person`. password: its encrypted hash. password_key: the ID of the key
-- of the vault that opens it. groups: a JSON list.
CREATE TABLE person (
    name TEXT PRIMARY KEY, stamp INTEGER NOT NULL, created INTEGER NOT NULL,
    can_login INTEGER NOT NULL, password BLOB, password_key TEXT,
    issuer TEXT NOT NULL DEFAULT '', subject TEXT NOT NULL DEFAULT '',
    groups TEXT NOT NULL DEFAULT '[]', last_login INTEGER, disabled INTEGER NOT NULL DEFAULT 0
) WITHOUT ROWID;
CREATE UNIQUE INDEX person_by_identity ON person (issuer, subject) WHERE issuer <> '';

-- who: the name of a user, or `group:NAME`.
CREATE TABLE access (
    who TEXT NOT NULL, pattern TEXT NOT NULL, role TEXT NOT NULL, PRIMARY KEY (who, pattern)
) WITHOUT ROWID;

-- See `domain.access.people.ApiToken`. operations: separated by commas.
CREATE TABLE api_token (
    id TEXT PRIMARY KEY, person TEXT NOT NULL, kind TEXT NOT NULL, hash BLOB NOT NULL,
    created INTEGER NOT NULL, expires INTEGER NOT NULL, cookie_hash BLOB NOT NULL, role TEXT,
    pattern TEXT, operations TEXT NOT NULL, label TEXT NOT NULL, ended INTEGER,
    ended_by TEXT NOT NULL
) WITHOUT ROWID;
CREATE INDEX api_token_by_person ON api_token (person, created);

-- One row for each renewal of the node's token.
CREATE TABLE node_token (number INTEGER PRIMARY KEY, revision INTEGER NOT NULL, at INTEGER NOT NULL);

-- Equal changes within an hour share a row. turn: counts their rows, if other changes to the target
-- came between them. of_rights: 1 if it changed who may do what.
CREATE TABLE audit (
    id INTEGER PRIMARY KEY, hour INTEGER NOT NULL, who TEXT NOT NULL, token TEXT NOT NULL,
    operation TEXT NOT NULL, target TEXT NOT NULL, outcome TEXT NOT NULL,
    of_rights INTEGER NOT NULL, first INTEGER NOT NULL, last INTEGER NOT NULL,
    count INTEGER NOT NULL, turn INTEGER NOT NULL DEFAULT 1
);
CREATE UNIQUE INDEX audit_by_change
    ON audit (who, of_rights, hour, token, operation, target, outcome, turn);
CREATE INDEX audit_by_target ON audit (target);
CREATE INDEX audit_by_time ON audit (first);

-- The number of rows of `audit` of each user. The name '' has the sum.
CREATE TABLE audit_size (
    of_rights INTEGER NOT NULL, who TEXT NOT NULL, size INTEGER NOT NULL,
    PRIMARY KEY (of_rights, who)
) WITHOUT ROWID;

-- The users and tasks that started or retried a run. sender: the run of the task, or ''.
CREATE TABLE run_author (
    run TEXT NOT NULL REFERENCES run (id) ON DELETE CASCADE, who TEXT NOT NULL, user TEXT NOT NULL,
    sender TEXT NOT NULL, PRIMARY KEY (run, who, sender)
) WITHOUT ROWID;

-- Who applied a version.
CREATE TABLE version_author (
    workflow TEXT NOT NULL, version INTEGER NOT NULL, who TEXT NOT NULL,
    PRIMARY KEY (workflow, version),
    FOREIGN KEY (workflow, version) REFERENCES workflow_version (name, version) ON DELETE CASCADE
) WITHOUT ROWID;

-- See `scopes.py`. user: who applied the version.
CREATE TABLE version_scope (
    workflow TEXT NOT NULL, version INTEGER NOT NULL, pattern TEXT NOT NULL, user TEXT NOT NULL,
    PRIMARY KEY (workflow, version),
    FOREIGN KEY (workflow, version) REFERENCES workflow_version (name, version) ON DELETE CASCADE
) WITHOUT ROWID;
