-- Services, apply version 8: versions to which a rollback never returns, because they never served
-- or were rolled back. The other columns describe the rollback, and are NULL without one. at, author:
-- when and by whom. restored: the version that it created. change: such as `churn@2 → churn@1`.
-- file: fingerprint of the definition, as long as applying it again changes nothing. refused: the
-- version of the model that its alias still named, if that is the one that was rolled back.
CREATE TABLE service_withdrawn (
    service TEXT NOT NULL, version INTEGER NOT NULL, at INTEGER, author TEXT, restored INTEGER,
    change TEXT, file TEXT, refused INTEGER, PRIMARY KEY (service, version)
) WITHOUT ROWID;
