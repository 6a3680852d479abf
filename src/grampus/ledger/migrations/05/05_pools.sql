-- Pools, since apply version 5. places: how many can be in use. used: how many live attempts have, which is
-- more than `places` after these were reduced. changed, author: the newest change, in wall milliseconds.
CREATE TABLE pool (
    name TEXT PRIMARY KEY, places INTEGER NOT NULL, used INTEGER NOT NULL,
    changed INTEGER NOT NULL, author TEXT NOT NULL
) WITHOUT ROWID;

-- Versions of workflows that have tasks in a pool.
CREATE TABLE pool_version (
    pool TEXT NOT NULL, workflow TEXT NOT NULL, version INTEGER NOT NULL,
    PRIMARY KEY (pool, workflow, version)
) WITHOUT ROWID;
