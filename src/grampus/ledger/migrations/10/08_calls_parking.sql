-- One row for each unfinished dynamic run whose driver has been parked. `token` is the attempt that
-- was parked last, `received` the number of outcomes that it had, and `keeps` why it keeps its
-- process. `state` is a `Parked`. `resumes_at` is `received` as of the last suspension, and `due`
-- is when the first timer of a suspended run ends.
CREATE TABLE parked_driver (
    run TEXT PRIMARY KEY, token INTEGER NOT NULL, received INTEGER NOT NULL, keeps TEXT NOT NULL,
    state TEXT NOT NULL, resumes_at INTEGER, due INTEGER
) STRICT, WITHOUT ROWID;
CREATE INDEX parked_driver_by_due ON parked_driver (due) WHERE due IS NOT NULL;
