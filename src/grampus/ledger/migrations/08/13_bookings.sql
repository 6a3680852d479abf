-- Bookings, version 8. One row for each live attempt that StartBooked has started. gpus: a JSON
-- list of UUIDs. share: thousandths of each. since: when its task first became ready. stop: why it
-- has to end, or ''. notice: 1 if that is a preemption.
CREATE TABLE booking (
    session INTEGER NOT NULL, n INTEGER NOT NULL, memory INTEGER NOT NULL, gpus TEXT NOT NULL,
    share INTEGER NOT NULL, priority INTEGER NOT NULL, since INTEGER NOT NULL,
    stop TEXT NOT NULL DEFAULT '', notice INTEGER NOT NULL DEFAULT 0,
    PRIMARY KEY (session, n)
) WITHOUT ROWID;

-- What a booked task keeps from its first attempt on. memory: of its next attempt. folder: id of
-- the checkpoint directory, or ''. checkpoints: its folder there. members: a JSON list with
-- HOST:PORT of the members of its newest attempt. blamed: while a gang stops, the end that decides
-- so far. setbacks: how often in a row a worker has ended the gang.
CREATE TABLE restart (
    run TEXT NOT NULL, idx INTEGER NOT NULL, since INTEGER NOT NULL, memory INTEGER NOT NULL,
    folder TEXT NOT NULL, checkpoints TEXT NOT NULL, members TEXT NOT NULL, blamed BLOB,
    setbacks INTEGER NOT NULL DEFAULT 0,
    PRIMARY KEY (run, idx)
) WITHOUT ROWID;

-- What else is known about an attempt that has ended. blamed: 1 for the member that has ended its
-- gang. usage, summary, files: msgpack of `domain.training.outcome`. hash: the blob of the files.
CREATE TABLE outcome (
    run TEXT NOT NULL, task INTEGER NOT NULL, attempt INTEGER NOT NULL,
    cause TEXT NOT NULL DEFAULT '', blamed INTEGER NOT NULL DEFAULT 0, usage BLOB, summary BLOB,
    files BLOB, hash TEXT,
    PRIMARY KEY (run, task, attempt)
);
CREATE INDEX outcome_by_hash ON outcome (hash) WHERE hash IS NOT NULL;
