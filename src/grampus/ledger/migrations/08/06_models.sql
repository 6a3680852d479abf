-- Models, apply version 8. rolled_back: 1 if the last change of the alias was a rollback.
ALTER TABLE model_alias ADD COLUMN rolled_back INTEGER NOT NULL DEFAULT 0;

-- The versions to which an alias can be rolled back. The one with the highest n comes first.
CREATE TABLE model_alias_past (
    model TEXT NOT NULL, alias TEXT NOT NULL, n INTEGER NOT NULL, version INTEGER NOT NULL,
    PRIMARY KEY (model, alias, n)
) WITHOUT ROWID;
INSERT INTO model_alias_past (model, alias, n, version)
SELECT model, alias, 1, before FROM model_alias WHERE before IS NOT NULL;

-- counts_for: the patterns, separated by spaces, of the workflows that may follow the alias, or the
-- version while it is the newest. NULL is all. See `followed.py`.
ALTER TABLE model_alias ADD COLUMN counts_for TEXT;
ALTER TABLE model_version ADD COLUMN counts_for TEXT;
