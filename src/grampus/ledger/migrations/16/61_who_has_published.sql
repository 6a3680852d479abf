CREATE TABLE started_from (
    workflow TEXT PRIMARY KEY,
    folder TEXT NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE source_repository (
    source TEXT PRIMARY KEY,
    first_commits TEXT NOT NULL,
    folder TEXT
) STRICT, WITHOUT ROWID;
