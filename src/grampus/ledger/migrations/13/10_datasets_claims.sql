-- Which partitions tasks name, and who writes them, version 13.

-- What the leader has rendered for a task, element or call: a JSON object with a list of selectors
-- for each dataset. Those that all elements of a map share are in the row of its task.
CREATE TABLE task_selectors (
    run TEXT NOT NULL, idx INTEGER NOT NULL, selectors BLOB NOT NULL, PRIMARY KEY (run, idx)
) STRICT;

-- The partitions that a writer names, from when it is ready until it ends. state: `wanted`, `held`
-- by its live attempt, or `kept` for its retry. line: where its versions go. session, n: its last
-- attempt, or 0.
CREATE TABLE partition_claim (
    run TEXT NOT NULL, idx INTEGER NOT NULL, name TEXT NOT NULL, part TEXT NOT NULL,
    trial TEXT NOT NULL, line TEXT NOT NULL, state TEXT NOT NULL, session INTEGER NOT NULL,
    n INTEGER NOT NULL,
    PRIMARY KEY (run, idx, name, part)
) STRICT, WITHOUT ROWID;
CREATE INDEX partition_claim_by_part ON partition_claim (name, trial, part, state);
CREATE INDEX partition_claim_held ON partition_claim (name, trial, line) WHERE state = 'held';

-- `NewCall.item`, if the call has one.
CREATE TABLE call_item (
    run TEXT NOT NULL, idx INTEGER NOT NULL, item BLOB NOT NULL, PRIMARY KEY (run, idx)
) STRICT;
