-- What each date has left in a partition, from the lowest layer. `domain/datasets/layers.py` has the
-- rules, and describes the columns. A partition from before has no rows until a date writes it.
-- line: '' or a draft's, which only has the partitions that it has changed.
-- part: a partition, or a folder above partitions with a slash at its end.
CREATE TABLE partition_write (
    name TEXT NOT NULL, line TEXT NOT NULL, part TEXT NOT NULL, position INTEGER NOT NULL,
    date INTEGER NOT NULL, workflow TEXT NOT NULL, schedule TEXT NOT NULL, via TEXT NOT NULL,
    replaces INTEGER NOT NULL, params TEXT NOT NULL, top TEXT NOT NULL, content INTEGER NOT NULL,
    since INTEGER NOT NULL, version INTEGER NOT NULL, lag INTEGER NOT NULL,
    PRIMARY KEY (name, line, part, position)
) STRICT, WITHOUT ROWID;
CREATE INDEX partition_write_by_date ON partition_write (workflow, date, name, via);
CREATE INDEX partition_write_by_content ON partition_write (content) WHERE content > 0;

-- The versions of unpartitioned datasets that belong to one date, because its task `via` has
-- replaced the data. The versions that later tasks of its run have made of that count too.
CREATE TABLE replaced_version (
    name TEXT NOT NULL, line TEXT NOT NULL, version INTEGER NOT NULL, schedule TEXT NOT NULL,
    via TEXT NOT NULL,
    PRIMARY KEY (name, line, version)
) STRICT, WITHOUT ROWID;
