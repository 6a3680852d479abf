-- Output of attempts. size: position after the last stored byte. complete: 1 if no more will follow.
-- bytes: how many bytes this file has got of the stream.
CREATE TABLE IF NOT EXISTS stream (
    id INTEGER PRIMARY KEY, run TEXT NOT NULL, task TEXT NOT NULL, attempt INTEGER NOT NULL,
    name TEXT NOT NULL, size INTEGER NOT NULL, complete INTEGER NOT NULL, bytes INTEGER NOT NULL
);
CREATE UNIQUE INDEX IF NOT EXISTS stream_by_name ON stream (run, task, attempt, name);

-- Pieces do not overlap. at: when they were written, to about a second, in ms.
CREATE TABLE IF NOT EXISTS piece (
    id INTEGER PRIMARY KEY, stream INTEGER NOT NULL, offset INTEGER NOT NULL,
    length INTEGER NOT NULL, at INTEGER NOT NULL, data BLOB NOT NULL
);
CREATE INDEX IF NOT EXISTS piece_by_offset ON piece (stream, offset);
