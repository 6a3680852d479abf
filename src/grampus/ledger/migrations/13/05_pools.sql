-- Rates, version 13. rate: as in `Rate`, such as 60/1m, or ''. started: when the last attempt of a pool
-- with a rate has started, in wall milliseconds. The next leader continues from there.
ALTER TABLE pool ADD COLUMN rate TEXT NOT NULL DEFAULT '';
ALTER TABLE pool ADD COLUMN started INTEGER NOT NULL DEFAULT 0;

-- A task of this version that has `batch` and uses the pool, or ''.
ALTER TABLE pool_version ADD COLUMN batched TEXT NOT NULL DEFAULT '';
