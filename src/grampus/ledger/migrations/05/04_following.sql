-- Schedules that start after other workflows, since apply version 5.

-- schedule: its full name, such as `report/full`. seen: revision up to which the rows of `data` were
-- evaluated for it.
CREATE TABLE follower (schedule TEXT PRIMARY KEY, seen INTEGER NOT NULL) WITHOUT ROWID;

-- The workflows after which it starts.
CREATE TABLE follower_name (
    schedule TEXT NOT NULL, name TEXT NOT NULL, PRIMARY KEY (schedule, name)
) WITHOUT ROWID;
