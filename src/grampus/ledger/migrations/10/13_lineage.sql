-- Lineage, version 10. Times are wall milliseconds.

-- The runs that a version comes from. data: a `SourceRun`, as JSON.
CREATE TABLE lineage_run (
    model TEXT NOT NULL, version INTEGER NOT NULL, n INTEGER NOT NULL, run TEXT NOT NULL,
    workflow TEXT NOT NULL, data BLOB NOT NULL,
    PRIMARY KEY (model, version, n),
    FOREIGN KEY (model, version) REFERENCES model_version (model, version) ON DELETE CASCADE
) STRICT, WITHOUT ROWID;
CREATE INDEX lineage_run_by_run ON lineage_run (run);

-- The versions whose runs have yet to be traced.
CREATE TABLE lineage_due (
    model TEXT NOT NULL, version INTEGER NOT NULL, PRIMARY KEY (model, version),
    FOREIGN KEY (model, version) REFERENCES model_version (model, version) ON DELETE CASCADE
) STRICT, WITHOUT ROWID;
INSERT INTO lineage_due SELECT model, version FROM model_version WHERE origin IS NOT NULL;

-- A task of `run` has read a result or a file of the task `task` in the run `source`.
CREATE TABLE run_read (
    run TEXT NOT NULL REFERENCES run (id) ON DELETE CASCADE, source TEXT NOT NULL,
    task TEXT NOT NULL, PRIMARY KEY (run, source, task)
) STRICT, WITHOUT ROWID;

-- Each time that an alias was moved to a version.
CREATE TABLE promotion (
    model TEXT NOT NULL, version INTEGER NOT NULL, at INTEGER NOT NULL, alias TEXT NOT NULL,
    author TEXT NOT NULL, PRIMARY KEY (model, version, at, alias),
    FOREIGN KEY (model, version) REFERENCES model_version (model, version) ON DELETE CASCADE
) STRICT, WITHOUT ROWID;
INSERT INTO promotion SELECT a.model, a.version, a.changed, a.alias, a.author FROM model_alias a
JOIN model_version v ON v.model = a.model AND v.version = a.version;

-- The periods in which a service had a version. canary: 1 while it was being rolled out.
-- revision: of the service. A row stays when the version is deleted, to answer for its period.
CREATE TABLE served (
    service TEXT NOT NULL, n INTEGER NOT NULL, model TEXT NOT NULL, version INTEGER NOT NULL,
    alias TEXT NOT NULL, canary INTEGER NOT NULL, revision INTEGER NOT NULL,
    began INTEGER NOT NULL, ended INTEGER,
    PRIMARY KEY (service, n)
) STRICT, WITHOUT ROWID;
CREATE INDEX served_by_version ON served (model, version);
CREATE INDEX served_now ON served (service) WHERE ended IS NULL;
-- A service that is already running has had its versions at least since its last event.
INSERT INTO served
SELECT name, canary + 1, json_extract(serve, '$.model'),
    coalesce(json_extract(serve, '$.version'), 0), coalesce(json_extract(serve, '$.alias'), ''),
    canary, revision,
    coalesce((SELECT max(at) FROM service_event WHERE service = name), applied_at), NULL
FROM (
    SELECT s.*, coalesce(
        json_extract(CAST(w.content AS TEXT), '$.tasks[0].model'),
        json_extract(CAST(w.content AS TEXT), '$.tasks[0].action')
    ) AS serve
    FROM (
        SELECT name, applied_at, 0 AS canary, live AS revision FROM service
        WHERE live AND NOT stopped
        UNION ALL SELECT name, applied_at, 1, version FROM service
        WHERE live AND NOT stopped AND updating AND rejected IS NULL AND version != live
    ) s JOIN workflow_version w ON w.name = s.name AND w.version = s.revision
) WHERE json_extract(serve, '$.type') = 'serve';
