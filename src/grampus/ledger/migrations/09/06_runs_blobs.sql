-- Blobs that something other than an output needs, version 9. owner: the id of a run, a slash, and
-- a name for what needs the blob within that run.
CREATE TABLE blob_ref (
    hash TEXT NOT NULL, owner TEXT NOT NULL,
    PRIMARY KEY (owner, hash)
) WITHOUT ROWID;
CREATE INDEX blob_ref_by_hash ON blob_ref (hash);
