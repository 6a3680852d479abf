-- Without rowids, SQLite reads a whole neighboring row to compare its key, so one large definition
-- slows down the lookups of others. `content` is last, because reaching a column means reading
-- through those before it.
CREATE TABLE new_workflow_version (
    name TEXT NOT NULL,
    version INTEGER NOT NULL,
    bundle TEXT,
    applied_at INTEGER NOT NULL,
    trial INTEGER NOT NULL DEFAULT 0,
    content BLOB NOT NULL,
    PRIMARY KEY (name, version)
);
INSERT INTO new_workflow_version
SELECT name, version, bundle, applied_at, trial, content FROM workflow_version ORDER BY name, version;

-- Dropping the table deletes the rows that refer to it, and a transaction can't turn that off.
CREATE TABLE kept_files_version AS SELECT * FROM files_version;
CREATE TABLE kept_package_list AS SELECT * FROM package_list;
CREATE TABLE kept_version_author AS SELECT * FROM version_author;
CREATE TABLE kept_version_callee AS SELECT * FROM version_callee;
CREATE TABLE kept_version_origin AS SELECT * FROM version_origin;
CREATE TABLE kept_version_scope AS SELECT * FROM version_scope;

DROP TABLE workflow_version;
ALTER TABLE new_workflow_version RENAME TO workflow_version;
CREATE INDEX workflow_version_bundle ON workflow_version (bundle) WHERE bundle IS NOT NULL;

INSERT INTO files_version SELECT * FROM kept_files_version;
DROP TABLE kept_files_version;
INSERT INTO package_list SELECT * FROM kept_package_list;
DROP TABLE kept_package_list;
INSERT INTO version_author SELECT * FROM kept_version_author;
DROP TABLE kept_version_author;
INSERT INTO version_callee SELECT * FROM kept_version_callee;
DROP TABLE kept_version_callee;
INSERT INTO version_origin SELECT * FROM kept_version_origin;
DROP TABLE kept_version_origin;
INSERT INTO version_scope SELECT * FROM kept_version_scope;
DROP TABLE kept_version_scope;
