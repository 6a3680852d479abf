-- The journal of MLflow's database, version 9. The ledger never looks into a change. It is in data,
-- or in the blobs that parts lists, separated by spaces. The first row is a whole database.
CREATE TABLE experiment_change (
    n INTEGER PRIMARY KEY, id TEXT NOT NULL, size INTEGER NOT NULL, parts TEXT NOT NULL,
    data BLOB NOT NULL
);
CREATE TABLE experiment_file (
    path TEXT PRIMARY KEY, size INTEGER NOT NULL, parts TEXT NOT NULL
) WITHOUT ROWID;
-- An ended attempt that has logged metrics or params. The row outlives its run. params: those of
-- the run. hash: the blob with its metrics stream, or ''. stage: see `commands.Stage`.
CREATE TABLE experiment_curve (
    session INTEGER NOT NULL, n INTEGER NOT NULL, run TEXT NOT NULL, task TEXT NOT NULL,
    attempt INTEGER NOT NULL, workflow TEXT NOT NULL, state TEXT NOT NULL,
    started INTEGER NOT NULL, ended INTEGER NOT NULL, params BLOB NOT NULL, summary BLOB NOT NULL,
    hash TEXT NOT NULL, stage INTEGER NOT NULL,
    PRIMARY KEY (session, n)
) WITHOUT ROWID;
CREATE INDEX experiment_curve_by_stage ON experiment_curve (stage, ended);
