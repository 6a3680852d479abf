-- See `domain.resources.quota`. NULL sets no limit.
CREATE TABLE quota (
    pattern TEXT PRIMARY KEY, slots INTEGER, gpus INTEGER, priority INTEGER
) WITHOUT ROWID;
