CREATE TABLE client_write (
    until INTEGER NOT NULL,
    id BLOB NOT NULL,
    copy INTEGER NOT NULL,
    receipt INTEGER NOT NULL,
    at INTEGER NOT NULL,
    PRIMARY KEY (until, id)
) WITHOUT ROWID;
CREATE TABLE client_write_step (
    until INTEGER NOT NULL,
    id BLOB NOT NULL,
    step BLOB NOT NULL,
    answer BLOB NOT NULL,
    at INTEGER NOT NULL,
    PRIMARY KEY (until, id, step)
);
