-- Models, since apply version 4. Times are wall milliseconds.

-- version: the highest number of a version so far. It is not used again, so the row stays when all
-- versions are deleted. versions: how many there are. created: of the newest version.
CREATE TABLE model (
    name TEXT PRIMARY KEY, version INTEGER NOT NULL, versions INTEGER NOT NULL,
    created INTEGER NOT NULL
) WITHOUT ROWID;
CREATE INDEX model_deleted ON model (created, name) WHERE versions = 0;

-- manifest: hash of the blob that describes the version. files, size: number of files, and bytes of
-- all of them. base: number of the version from which it was made, or NULL. metrics: names with
-- numbers, as JSON. origin: the attempt that made it, as JSON, or NULL. learned: 1 if an incremental
-- update made it; old ones of these are deleted.
CREATE TABLE model_version (
    model TEXT NOT NULL, version INTEGER NOT NULL, manifest TEXT NOT NULL, format TEXT NOT NULL,
    files INTEGER NOT NULL, size INTEGER NOT NULL, base INTEGER, metrics BLOB NOT NULL,
    origin BLOB, author TEXT NOT NULL, created INTEGER NOT NULL, learned INTEGER NOT NULL,
    PRIMARY KEY (model, version)
) WITHOUT ROWID;
CREATE INDEX model_version_learned ON model_version (model, version) WHERE learned;
CREATE UNIQUE INDEX model_version_by_manifest ON model_version (model, manifest);

-- before: the version that it named before, or NULL. changed, author: when, and by whom.
CREATE TABLE model_alias (
    model TEXT NOT NULL, alias TEXT NOT NULL, version INTEGER NOT NULL, before INTEGER,
    changed INTEGER NOT NULL, author TEXT NOT NULL, PRIMARY KEY (model, alias)
) WITHOUT ROWID;

-- The blobs of each version: its manifest, and all parts of its files.
CREATE TABLE model_blob (
    hash TEXT NOT NULL, model TEXT NOT NULL, version INTEGER NOT NULL,
    PRIMARY KEY (hash, model, version)
) WITHOUT ROWID;
CREATE INDEX model_blob_by_version ON model_blob (model, version);

-- The version that each task of a run applies: what its name meant when the run was created.
CREATE TABLE run_model (
    run TEXT NOT NULL, task INTEGER NOT NULL, model TEXT NOT NULL, version INTEGER NOT NULL,
    PRIMARY KEY (run, task)
) WITHOUT ROWID;
CREATE INDEX run_model_by_version ON run_model (model, version);
