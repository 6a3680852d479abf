-- Workers, version 4. available_since: when the worker was opened, or has come back after it was
-- unreachable or drained.
ALTER TABLE session ADD COLUMN available_since INTEGER NOT NULL DEFAULT 0;
