-- The workflows from before the upgrade. Up to `version`, their tasks only warn where today's would
-- fail, their writers have `allow_empty`, and their writers of partitions count as having `@latest`
-- unless they all replace. Services and kernels are left out, because a new version would replace them.
CREATE TABLE earlier_version (name TEXT PRIMARY KEY, version INTEGER NOT NULL) STRICT, WITHOUT ROWID;
INSERT INTO earlier_version
SELECT name, max(version) FROM workflow_version
WHERE name NOT IN (SELECT name FROM workflow WHERE has_endpoint) GROUP BY name;
