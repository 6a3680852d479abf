-- The bucket for large blobs, version 9. It has at most one row. active: 0 after `storage unset`.
-- generation: counts the changes.
CREATE TABLE bucket (
    id INTEGER PRIMARY KEY, url TEXT NOT NULL, active INTEGER NOT NULL, generation INTEGER NOT NULL
);
-- used: when a server last promised that the blob is stored.
CREATE TABLE bucket_object (
    hash TEXT PRIMARY KEY, name TEXT NOT NULL, size INTEGER NOT NULL, used INTEGER NOT NULL
) WITHOUT ROWID;
CREATE UNIQUE INDEX bucket_object_by_name ON bucket_object (name);
-- Objects that wait to be deleted. A name never returns from here to bucket_object.
CREATE TABLE bucket_trash (name TEXT PRIMARY KEY, retired INTEGER NOT NULL) WITHOUT ROWID;
CREATE TABLE bucket_problem (
    server TEXT PRIMARY KEY, text TEXT NOT NULL, alerted INTEGER NOT NULL
) WITHOUT ROWID;
