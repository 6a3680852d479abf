-- The rules of `format: 3`, version 14.

-- Each `Shape` that a link to the dataset's partitions has had, as JSON. See `named_partitions.py`.
CREATE TABLE pattern_shape (
    name TEXT NOT NULL, shape TEXT NOT NULL, PRIMARY KEY (name, shape)
) STRICT, WITHOUT ROWID;
