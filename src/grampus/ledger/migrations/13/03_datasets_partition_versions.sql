-- The versions of partitioned datasets, version 13. `line` is what other tables call `trial`.

-- The rows of `dataset_version` that are partitioned. Their `hash` names no blob. count: without the
-- loose files. since: the version from which the line has been partitioned without a break.
CREATE TABLE partitioned_version (
    name TEXT NOT NULL, line TEXT NOT NULL, version INTEGER NOT NULL, depth INTEGER NOT NULL,
    count INTEGER NOT NULL, since INTEGER NOT NULL,
    PRIMARY KEY (name, line, version)
) STRICT, WITHOUT ROWID;

-- A private version has only its differences from these versions, of which position 0 is the lowest.
-- Their partitions stay even if they are deleted.
CREATE TABLE partition_layer (
    name TEXT NOT NULL, line TEXT NOT NULL, version INTEGER NOT NULL, position INTEGER NOT NULL,
    base_line TEXT NOT NULL, base INTEGER NOT NULL,
    PRIMARY KEY (name, line, version, position)
) STRICT, WITHOUT ROWID;
CREATE INDEX partition_layer_by_base ON partition_layer (name, base_line, base);

-- The state of a partition in the versions from `first` to `last`, which is NULL for the latest.
-- concerns: what `date` would be if the runs of events had none. It counts for the readers that
-- don't follow those runs. The other columns are the fields of `PartitionState`.
CREATE TABLE dataset_partition (
    name TEXT NOT NULL, line TEXT NOT NULL, part TEXT NOT NULL, first INTEGER NOT NULL, last INTEGER,
    content INTEGER NOT NULL, at INTEGER NOT NULL, workflow TEXT NOT NULL, top TEXT NOT NULL,
    date INTEGER, is_dated INTEGER NOT NULL, outdates INTEGER NOT NULL, origin INTEGER NOT NULL,
    concerns INTEGER, PRIMARY KEY (name, line, part, first)
) STRICT, WITHOUT ROWID;
CREATE INDEX dataset_partition_by_first ON dataset_partition (name, first) WHERE line = '';
CREATE INDEX dataset_partition_by_last ON dataset_partition (name, line, last)
    WHERE last IS NOT NULL AND content >= 0;
CREATE INDEX dataset_partition_by_content ON dataset_partition (content) WHERE content > 0;

-- A `Partition` and its blobs. Publishing and going back only copy its ID.
-- position: see `position_of`.
CREATE TABLE partition_content (
    id INTEGER PRIMARY KEY, name TEXT NOT NULL, path TEXT NOT NULL, hash TEXT NOT NULL,
    size INTEGER NOT NULL, files INTEGER NOT NULL, fingerprint BLOB NOT NULL, position TEXT NOT NULL
) STRICT;
CREATE INDEX partition_content_by_position ON partition_content (name, position);
CREATE TABLE partition_blob (
    content INTEGER NOT NULL, hash TEXT NOT NULL, PRIMARY KEY (content, hash)
) STRICT, WITHOUT ROWID;
CREATE INDEX partition_blob_by_hash ON partition_blob (hash);

-- Changes that arrive in pieces before their commit. key: NULL once they can't be committed any more.
-- at: when the last piece came. depth, count: what an attempt has offered.
CREATE TABLE partition_stage (
    id INTEGER PRIMARY KEY, name TEXT NOT NULL, key TEXT, at INTEGER NOT NULL, depth INTEGER,
    count INTEGER, UNIQUE (name, key)
) STRICT;
CREATE TABLE partition_staged (
    stage INTEGER NOT NULL, part TEXT NOT NULL, content INTEGER NOT NULL, PRIMARY KEY (stage, part)
) STRICT, WITHOUT ROWID;

-- What `SweepPartitions` has yet to look at: deleted versions, and contents that nothing refers to.
CREATE TABLE partition_sweep (
    name TEXT NOT NULL, line TEXT NOT NULL, version INTEGER NOT NULL,
    PRIMARY KEY (name, line, version)
) STRICT, WITHOUT ROWID;
CREATE TABLE partition_unused (content INTEGER PRIMARY KEY) STRICT;

-- The `Viewpoint` from which a reader sees the real version in `dataset_use`, as JSON. Without one,
-- it gets that version as it is.
CREATE TABLE partition_view (
    run TEXT NOT NULL, idx INTEGER NOT NULL, name TEXT NOT NULL, viewpoint TEXT NOT NULL,
    PRIMARY KEY (run, idx, name)
) STRICT, WITHOUT ROWID;

-- The links to patterns of partitions. See `partition_links.py`.
CREATE INDEX tick_link_of_pattern ON tick_link (first) WHERE used GLOB '#*[*]*';
CREATE INDEX run_link_of_pattern ON run_link (first) WHERE used GLOB '#*[*]*';

-- Retention finds the last runs, puts and backfills of a table without reading its whole history.
CREATE INDEX dataset_write_by_kind ON dataset_write (name, top = '', version);
CREATE INDEX dataset_write_by_backfill ON dataset_write (name, backfill, version)
    WHERE backfill != '';
