-- Parts of a list of definitions that is too large for one command. They wait here for the command
-- that publishes the list, and have no effect until then.
CREATE TABLE staged_part (
    id TEXT NOT NULL,
    number INTEGER NOT NULL,
    at INTEGER NOT NULL,
    data BLOB NOT NULL,
    PRIMARY KEY (id, number)
) STRICT;
