-- Services, apply version 3. A service is a workflow with the same name. version: the version to
-- which it is or was updated last. first: its first version; older ones belong to a deleted service
-- or workflow with that name. live: the newest version of which enough replicas answered; 0 before
-- that. replicas: how many are wanted, also while it is stopped. updating: 1 until enough
-- replicas of `version` answer. failing: 1 while they crash and none answers. token_number: see
-- auth/endpoints.py.
CREATE TABLE service (
    name TEXT PRIMARY KEY, version INTEGER NOT NULL, first INTEGER NOT NULL, live INTEGER NOT NULL,
    replicas INTEGER NOT NULL, stopped INTEGER NOT NULL, updating INTEGER NOT NULL,
    failing INTEGER NOT NULL, token_number INTEGER NOT NULL, applied_at INTEGER NOT NULL
) WITHOUT ROWID;

-- The runs of a service that are not finished. version: the newest version with the content of the
-- run. outdated: 1 if the service was restarted since. stopping: when its end was requested, or NULL.
CREATE TABLE replica (
    service TEXT NOT NULL, run TEXT NOT NULL, version INTEGER NOT NULL, outdated INTEGER NOT NULL,
    stopping INTEGER, PRIMARY KEY (service, run)
) WITHOUT ROWID;

-- What happened to a service: the newest events, as JSON.
CREATE TABLE service_event (
    service TEXT NOT NULL, revision INTEGER NOT NULL, at INTEGER NOT NULL, data BLOB NOT NULL,
    PRIMARY KEY (service, revision)
) WITHOUT ROWID;
