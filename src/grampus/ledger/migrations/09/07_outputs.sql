-- Tasks with `keep` in runs that have succeeded, version 9. due: when their output is released.
CREATE TABLE output_expiry (
    run TEXT NOT NULL, task INTEGER NOT NULL, due INTEGER NOT NULL,
    PRIMARY KEY (run, task)
) WITHOUT ROWID;
CREATE INDEX output_expiry_by_due ON output_expiry (due);

-- Results of a `map` that need other blobs. Other runs copy outputs, so those rows of `blob_ref`
-- belong to the list: their owner is its hash. run, task: where it was collected.
CREATE TABLE result_list (
    hash TEXT NOT NULL, run TEXT NOT NULL, task INTEGER NOT NULL,
    PRIMARY KEY (hash, run, task)
) WITHOUT ROWID;
