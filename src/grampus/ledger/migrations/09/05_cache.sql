-- Cached results, version 9. key: digest of `parts`. record: the blob that lists what the attempt
-- read. source, made, token: the run that computed the result, when its attempt started, and its
-- fencing token. run, label, used: the last run and task to use the entry, and that attempt's
-- token. The entry is deleted with that run.
CREATE TABLE cache_entry (
    workflow TEXT NOT NULL, key TEXT NOT NULL, trial INTEGER NOT NULL, record TEXT NOT NULL,
    source TEXT NOT NULL, made INTEGER NOT NULL, token INTEGER NOT NULL,
    run TEXT NOT NULL, label TEXT NOT NULL, used INTEGER NOT NULL,
    parts BLOB NOT NULL, result BLOB NOT NULL,
    PRIMARY KEY (workflow, key, trial, record)
) WITHOUT ROWID;
CREATE INDEX cache_entry_by_run ON cache_entry (run);
CREATE INDEX cache_entry_by_label ON cache_entry (workflow, label, used);

-- Why the attempt was a hit or a miss, and for a hit, the run that computed the result.
ALTER TABLE attempt ADD COLUMN cache TEXT NOT NULL DEFAULT '';
ALTER TABLE attempt ADD COLUMN cached_from TEXT NOT NULL DEFAULT '';
