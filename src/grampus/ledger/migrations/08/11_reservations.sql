-- Groups of workers that only a pattern of names may use. See `domain.access.reservations`.
CREATE TABLE reserved_group (
    name TEXT NOT NULL, pattern TEXT NOT NULL, author TEXT NOT NULL, created INTEGER NOT NULL,
    PRIMARY KEY (name, pattern)
) WITHOUT ROWID;

-- The group that a join token names. The row stays as long as the token, or a worker's key from it.
CREATE TABLE join_group (token TEXT PRIMARY KEY, grp TEXT NOT NULL) WITHOUT ROWID;
