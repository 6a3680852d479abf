-- Notes, since apply version 3. Times are wall milliseconds.

-- One row for each note or folder. folder: path of the folder that contains it; '' is the root.
-- kind: notebook, file or folder. version: number of the newest save. revision: that of the event
-- of the newest save; unlike the version, no other save in the cluster has it. tag: given by who
-- saved last. deleted: when it was deleted; NULL while it exists. Then its path may be used again.
CREATE TABLE note (
    id INTEGER PRIMARY KEY, path TEXT NOT NULL, folder TEXT NOT NULL, kind TEXT NOT NULL,
    version INTEGER NOT NULL, revision INTEGER NOT NULL, hash TEXT NOT NULL, size INTEGER NOT NULL,
    created INTEGER NOT NULL, saved INTEGER NOT NULL, author TEXT NOT NULL, tag TEXT NOT NULL,
    deleted INTEGER
);
CREATE UNIQUE INDEX note_by_path ON note (path) WHERE deleted IS NULL;
CREATE INDEX note_by_folder ON note (folder, path) WHERE deleted IS NULL;
CREATE INDEX note_deleted ON note (deleted, id) WHERE deleted IS NOT NULL;
CREATE INDEX note_deleted_by_path ON note (path, deleted) WHERE deleted IS NOT NULL;

-- The versions of notes that are kept. hash: the blob with the bytes.
CREATE TABLE note_version (
    note INTEGER NOT NULL, version INTEGER NOT NULL, hash TEXT NOT NULL, size INTEGER NOT NULL,
    saved INTEGER NOT NULL, author TEXT NOT NULL, PRIMARY KEY (note, version)
) WITHOUT ROWID;
CREATE INDEX note_version_hash ON note_version (hash);

-- The note that each notebook task of a run executes: the version when the run was created. So a
-- retry executes the same text. hash: the blob with the bytes.
CREATE TABLE run_note (
    run TEXT NOT NULL, task INTEGER NOT NULL, version INTEGER NOT NULL, hash TEXT NOT NULL,
    size INTEGER NOT NULL, PRIMARY KEY (run, task)
) WITHOUT ROWID;
CREATE INDEX run_note_hash ON run_note (hash);
