-- Workflows, runs, schedules and workers, version 3: adds endpoints, the tasks that answer on a port.
-- endpoints: how many endpoints the worker can run; 0 for a release without endpoints. memory: in
-- bytes. processors: in thousandths. running_endpoints: number of its live attempts that are
-- endpoints. draining_since: when draining began.
ALTER TABLE session ADD COLUMN endpoints INTEGER NOT NULL DEFAULT 0;
ALTER TABLE session ADD COLUMN memory INTEGER NOT NULL DEFAULT 0;
ALTER TABLE session ADD COLUMN processors INTEGER NOT NULL DEFAULT 0;
ALTER TABLE session ADD COLUMN running_endpoints INTEGER NOT NULL DEFAULT 0;
ALTER TABLE session ADD COLUMN draining_since INTEGER;

-- has_endpoint: 1 for services and for workflows of Grampus itself. Their runs last, so lists of
-- workflows and runs leave them out.
ALTER TABLE workflow ADD COLUMN has_endpoint INTEGER NOT NULL DEFAULT 0;

-- One row for each live attempt whose worker has reported whether it answers. change: number of the
-- newest report. has_answered: 1 after it was ready once. since: when `ready` changed last. key: the
-- key that says where it is; only while it is ready.
CREATE TABLE endpoint (
    session INTEGER NOT NULL, n INTEGER NOT NULL, run TEXT NOT NULL, change INTEGER NOT NULL,
    ready INTEGER NOT NULL, has_answered INTEGER NOT NULL, port INTEGER NOT NULL,
    relay TEXT NOT NULL, reason TEXT NOT NULL, since INTEGER NOT NULL, key BLOB,
    PRIMARY KEY (session, n)
) WITHOUT ROWID;
CREATE UNIQUE INDEX endpoint_by_key ON endpoint (key) WHERE key IS NOT NULL;
