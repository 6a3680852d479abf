-- Workers use the bucket directly, version 10.
-- verified: 0 while only the worker that uploaded the object says that it has this hash.
ALTER TABLE bucket_object ADD COLUMN verified INTEGER NOT NULL DEFAULT 1;
-- The end of the object, which has the trailer of a result. The size is 0 if it is unknown.
ALTER TABLE bucket_object ADD COLUMN tail_size INTEGER NOT NULL DEFAULT 0;
ALTER TABLE bucket_object ADD COLUMN tail_hash TEXT NOT NULL DEFAULT '';
-- Workers whose data passes through the servers, because they can't use the bucket.
CREATE TABLE bucket_detour (
    worker TEXT PRIMARY KEY, text TEXT NOT NULL, reported INTEGER NOT NULL
) WITHOUT ROWID;
