-- Why a replica that is finishing its open requests will end. Its `stopping` and `leaving` are set.
-- NULL for a surplus replica of a service that follows its load, and once its run is cancelled.
ALTER TABLE replica ADD COLUMN ends_for TEXT;
-- How many requests failed when the leader noticed that callers get errors. NULL while they don't.
ALTER TABLE service ADD COLUMN errors TEXT;
-- Versions that are updated to in steps, until they have had enough requests. `previous` is the
-- version to which the service returns if this one fails its gates.
CREATE TABLE service_probation (
    service TEXT NOT NULL, version INTEGER NOT NULL, previous INTEGER NOT NULL,
    PRIMARY KEY (service, version)
) STRICT, WITHOUT ROWID;
