-- What a source was before each of its latest deployments, version 11.
-- number: the source's number then. state: an `Earlier`, as msgpack.
CREATE TABLE source_history (
    source TEXT NOT NULL, number INTEGER NOT NULL, state BLOB NOT NULL, PRIMARY KEY (source, number)
) STRICT, WITHOUT ROWID;
