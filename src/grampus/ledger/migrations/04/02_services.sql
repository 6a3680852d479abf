-- Services, apply version 4: adds updates in steps. step: number of the present step, from 1; 0 without
-- one. step_since: when it began. paused: 1 while no next step follows by itself. rejected: why
-- `version` was rejected, or NULL; then `live` is what the service has. follows: 1 if the alias of its
-- model has moved during an update in steps, so that another update follows.
ALTER TABLE service ADD COLUMN step INTEGER NOT NULL DEFAULT 0;
ALTER TABLE service ADD COLUMN step_since INTEGER NOT NULL DEFAULT 0;
ALTER TABLE service ADD COLUMN paused INTEGER NOT NULL DEFAULT 0;
ALTER TABLE service ADD COLUMN rejected TEXT;
ALTER TABLE service ADD COLUMN follows INTEGER NOT NULL DEFAULT 0;

-- All runs of services that are not deleted yet, with their versions. See old_versions.py.
CREATE TABLE service_run (
    run TEXT PRIMARY KEY, service TEXT NOT NULL, version INTEGER NOT NULL
) WITHOUT ROWID;
CREATE INDEX service_run_by_version ON service_run (service, version);
INSERT INTO service_run (run, service, version)
SELECT run.id, run.workflow, run.version FROM service CROSS JOIN run ON run.workflow = service.name
WHERE run.version >= service.first;
