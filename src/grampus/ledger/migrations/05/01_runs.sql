-- Workflows, runs, schedules and workers, version 5: adds flows whose tasks depend on how others
-- have ended.
-- ruled: 1 if the states of its tasks follow the rules of `domain.flow.rules`. hard: 1 if it was
-- cancelled without the tasks that clean up.
ALTER TABLE run ADD COLUMN ruled INTEGER NOT NULL DEFAULT 0;
ALTER TABLE run ADD COLUMN hard INTEGER NOT NULL DEFAULT 0;
-- edits: how often users have set tasks of the run after its end.
ALTER TABLE run ADD COLUMN edits INTEGER NOT NULL DEFAULT 0;

-- mark: who decided the state. `rule`: skipped by a rule or by its `when`. `hand`: set by a user.
-- `edit`: the same, after the end of the run: the next round runs what follows the task.
-- `cancel`: a user has cancelled the task, whose attempt is being ended. '' for all others.
ALTER TABLE task_run ADD COLUMN mark TEXT NOT NULL DEFAULT '';

-- What the leader has to do for a task without a worker. opened: revision of the event that opened
-- it. kind: `decide` before the task goes on, while it is WAITING; others belong to RUNNING tasks.
-- due: not before this time; NULL for at once. reason: which rule let the task go on.
CREATE TABLE work (
    run TEXT NOT NULL, idx INTEGER NOT NULL, opened INTEGER NOT NULL, kind TEXT NOT NULL,
    due INTEGER, reason TEXT NOT NULL,
    PRIMARY KEY (run, idx)
) WITHOUT ROWID;

-- Who or what made a run, if it matters later. schedule: name of its schedule, `report/eu`. owner:
-- the run or backfill to which it belongs, with the index of the task that started it.
CREATE TABLE origin (
    run TEXT PRIMARY KEY, schedule TEXT NOT NULL DEFAULT '', owner TEXT NOT NULL DEFAULT '',
    idx INTEGER NOT NULL DEFAULT 0
) WITHOUT ROWID;
CREATE INDEX origin_by_schedule ON origin (schedule, run) WHERE schedule != '';
CREATE INDEX origin_by_owner ON origin (owner, idx, run) WHERE owner != '';

-- Tasks with `map`, which run once for each element of a list. total: its length. places: how many
-- elements can be open. cursor: the next element to open. open: number of READY, RETRYING and RUNNING ones. since: only
-- successes of this round and later ones count. halted: why no more are opened, or ''.
CREATE TABLE map (
    run TEXT NOT NULL, idx INTEGER NOT NULL, total INTEGER NOT NULL, places INTEGER NOT NULL,
    cursor INTEGER NOT NULL, open INTEGER NOT NULL, done INTEGER NOT NULL, failed INTEGER NOT NULL,
    since INTEGER NOT NULL, halted TEXT NOT NULL, round INTEGER NOT NULL,
    has_rows INTEGER NOT NULL, PRIMARY KEY (run, idx)
) WITHOUT ROWID;

-- The lists, in pieces of up to 100 elements. first: number of the first one of the piece.
CREATE TABLE map_items (
    run TEXT NOT NULL, idx INTEGER NOT NULL, first INTEGER NOT NULL, items BLOB NOT NULL,
    PRIMARY KEY (run, idx, first)
) WITHOUT ROWID;

-- Elements that were opened. idx: see `domain.flow.elements`. round: that of their last attempt.
CREATE TABLE element (
    run TEXT NOT NULL, idx INTEGER NOT NULL, state TEXT NOT NULL, reason TEXT NOT NULL,
    attempt INTEGER NOT NULL, failures INTEGER NOT NULL, lost INTEGER NOT NULL, due INTEGER,
    started INTEGER, ended INTEGER, round INTEGER NOT NULL, PRIMARY KEY (run, idx)
) WITHOUT ROWID;
CREATE INDEX element_ready ON element (run, idx) WHERE state IN ('READY', 'RETRYING');

-- Tasks that look for something until it is there (`domain.polling`), from the first time that they
-- are READY. due: when they give up. seen: what the last look has said.
CREATE TABLE look (
    run TEXT NOT NULL, idx INTEGER NOT NULL, due INTEGER NOT NULL, seen TEXT NOT NULL,
    PRIMARY KEY (run, idx)
) WITHOUT ROWID;
CREATE INDEX look_by_due ON look (due);

-- The run of another workflow that counts for a task which starts one. due: when the timeout of the
-- task passes; NULL without one, and after it has passed. late: 1 after that.
CREATE TABLE sub_run (
    run TEXT NOT NULL, idx INTEGER NOT NULL, child TEXT NOT NULL, due INTEGER,
    late INTEGER NOT NULL DEFAULT 0,
    PRIMARY KEY (run, idx)
) WITHOUT ROWID;
CREATE INDEX sub_run_by_due ON sub_run (due) WHERE due IS NOT NULL;

-- Runs whose newest cancel, pause or resume has not reached all of their sub-runs. reached: index of
-- the last task whose sub-run it has reached, or -1.
CREATE TABLE passing (run TEXT PRIMARY KEY, reached INTEGER NOT NULL) WITHOUT ROWID;
