-- The workflows whose tasks have read their tick in a way that no definition shows, such as with
-- `context()`. The columns are those of `TickUse`.
CREATE TABLE tick_reader (
    workflow TEXT PRIMARY KEY, grain INTEGER NOT NULL, has_window INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
