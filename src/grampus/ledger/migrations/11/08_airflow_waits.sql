-- A try that goes on in further attempts. `phase` and `holds` belong to the live or next attempt,
-- and change only between attempts. `hand_over` is the last `HandOver` as JSON, which `attempt` has
-- sent. Its state is in `sealed`, encrypted with the vault's `key`. `crashes` counts the attempts
-- that have failed since then.
CREATE TABLE airflow_wait (
    run TEXT NOT NULL REFERENCES run (id) ON DELETE CASCADE, idx INTEGER NOT NULL,
    phase TEXT NOT NULL, holds TEXT NOT NULL, attempt INTEGER NOT NULL, crashes INTEGER NOT NULL,
    hand_over BLOB NOT NULL, key TEXT NOT NULL, sealed BLOB NOT NULL,
    PRIMARY KEY (run, idx)
) WITHOUT ROWID;
