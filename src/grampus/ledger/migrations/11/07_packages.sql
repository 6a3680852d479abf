-- Pins are per worker group, version 11. The table has only a few rows for each workflow.
-- grp: the group, or '' for pins from before, which stay in force for every group.
ALTER TABLE package_resolution RENAME TO package_resolution_10;
CREATE TABLE package_resolution (
    workflow TEXT NOT NULL, generation INTEGER NOT NULL, list TEXT NOT NULL,
    requirements TEXT NOT NULL, platform TEXT NOT NULL, digest TEXT NOT NULL, model TEXT NOT NULL,
    worker TEXT NOT NULL, at INTEGER NOT NULL, grp TEXT NOT NULL,
    PRIMARY KEY (workflow, generation, list, requirements, platform, grp)
) STRICT, WITHOUT ROWID;
INSERT INTO package_resolution SELECT *, '' FROM package_resolution_10;
DROP TABLE package_resolution_10;
CREATE INDEX package_resolution_by_digest ON package_resolution (digest);
