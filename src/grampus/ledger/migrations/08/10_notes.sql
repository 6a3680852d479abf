-- Notes, since apply version 8. origin: who has saved the (newest) version: 0 a person, 1 a program
-- in the working copy of a person, 2 a run.
ALTER TABLE note ADD COLUMN origin INTEGER NOT NULL DEFAULT 0;
ALTER TABLE note ADD COLUMN executable INTEGER NOT NULL DEFAULT 0;
ALTER TABLE note_version ADD COLUMN origin INTEGER NOT NULL DEFAULT 0;

-- Who has saved the version that a run executes; '' for runs that were created earlier.
ALTER TABLE run_note ADD COLUMN author TEXT NOT NULL DEFAULT '';

-- One row. size: the bytes of all versions; equal ones count once. revision, at: those of the event
-- of the newest change, which stay when the event is deleted.
CREATE TABLE note_state (
    id INTEGER PRIMARY KEY, size INTEGER NOT NULL, revision INTEGER NOT NULL, at INTEGER NOT NULL
);
INSERT INTO note_state
SELECT 1, coalesce(sum(size), 0), 0, 0
FROM (SELECT max(size) AS size FROM note_version GROUP BY hash);

-- Blobs of programs that no note needs since `at`. Servers remove them earlier than other blobs.
CREATE TABLE note_released (hash TEXT PRIMARY KEY, at INTEGER NOT NULL) WITHOUT ROWID;
CREATE INDEX note_released_by_time ON note_released (at, hash);

-- The pieces of files that are being uploaded. number: from 1, and -1 for the last one.
CREATE TABLE note_piece (
    upload TEXT NOT NULL, number INTEGER NOT NULL, hash TEXT NOT NULL, size INTEGER NOT NULL,
    at INTEGER NOT NULL, PRIMARY KEY (upload, number)
) WITHOUT ROWID;
