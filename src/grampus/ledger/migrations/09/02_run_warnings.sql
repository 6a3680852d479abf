-- Warnings of runs, version 9. number: their order. task: index of the task, or -1 for the whole
-- run. label, attempt: the task or element, and its attempt, that first had this text. count: how
-- many attempts had it.
CREATE TABLE run_warning (
    run TEXT NOT NULL, number INTEGER NOT NULL, task INTEGER NOT NULL, label TEXT NOT NULL,
    attempt INTEGER NOT NULL, text TEXT NOT NULL, count INTEGER NOT NULL,
    PRIMARY KEY (run, number)
) WITHOUT ROWID;

-- The container image of the attempt with its digest, or ''.
ALTER TABLE attempt ADD COLUMN image TEXT NOT NULL DEFAULT '';

-- The ms until its Python function was called, or 0 if that was short; and why it started cold.
ALTER TABLE attempt ADD COLUMN startup INTEGER NOT NULL DEFAULT 0;
ALTER TABLE attempt ADD COLUMN cold_reason TEXT NOT NULL DEFAULT '';
