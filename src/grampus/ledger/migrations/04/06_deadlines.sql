-- Deadlines, since apply version 4. Times are wall milliseconds.

-- When the last run of each workflow succeeded. The row stays when the run is deleted.
CREATE TABLE last_success (workflow TEXT PRIMARY KEY, at INTEGER NOT NULL) WITHOUT ROWID;
INSERT INTO last_success (workflow, at)
SELECT name, at FROM (
    SELECT name, (SELECT ended FROM run WHERE run.workflow = workflow.name
        AND state = 'SUCCEEDED' ORDER BY seq DESC LIMIT 1) AS at
    FROM workflow WHERE deleted = 0
) WHERE at IS NOT NULL;

-- Workflows that have to be done by certain moments. version: of the definition that says so.
-- moment: the next one, or NULL. since: moments after this time still have to be planned; NULL once
-- they are. changed: ticks from this time on are planned by the schedule of that version.
CREATE TABLE deadline (
    workflow TEXT PRIMARY KEY, version INTEGER NOT NULL, moment INTEGER, since INTEGER,
    changed INTEGER NOT NULL
) WITHOUT ROWID;

-- Ticks of these workflows that have succeeded, and when. Only those that can still count.
CREATE TABLE done_tick (
    workflow TEXT NOT NULL, tick INTEGER NOT NULL, ended INTEGER NOT NULL,
    PRIMARY KEY (workflow, tick)
) WITHOUT ROWID;

-- Runs that may take only a certain time, and runs that were late. due: when that time is over; NULL
-- after this was reported. late: what was reported, or ''.
CREATE TABLE run_deadline (
    run TEXT PRIMARY KEY, due INTEGER, late TEXT NOT NULL
) WITHOUT ROWID;
CREATE INDEX run_deadline_due ON run_deadline (due, run) WHERE due IS NOT NULL;
