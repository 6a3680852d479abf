-- A run that reuses results of the run `source`. selection: the text of `Selection`.
CREATE TABLE rerun (
    run TEXT PRIMARY KEY, source TEXT NOT NULL, selection TEXT NOT NULL
) WITHOUT ROWID;
CREATE INDEX rerun_by_source ON rerun (source);

-- The earlier sub-run `source` of a task or element. With a selection, the task's next sub-run is a
-- rerun of it. Without one, the task has reused its result.
CREATE TABLE rerun_child (
    run TEXT NOT NULL, idx INTEGER NOT NULL, source TEXT NOT NULL, selection TEXT NOT NULL,
    PRIMARY KEY (run, idx)
) WITHOUT ROWID;

-- The recorded calls that a dynamic rerun can match, in their order. arguments: a digest that
-- covers the results among them. action: that of the plan's step, or `resume`. source, idx, name,
-- state, ended: the earlier call. taken: the number of the new call that has matched it.
CREATE TABLE rerun_offer (
    run TEXT NOT NULL, position INTEGER NOT NULL, task TEXT NOT NULL, arguments TEXT NOT NULL,
    action TEXT NOT NULL, source TEXT NOT NULL, idx INTEGER, name TEXT NOT NULL,
    state TEXT NOT NULL, ended INTEGER, taken INTEGER,
    PRIMARY KEY (run, position)
) WITHOUT ROWID;
CREATE INDEX rerun_offer_by_call ON rerun_offer (run, arguments, task, position) WHERE taken IS NULL;
CREATE INDEX rerun_offer_by_task ON rerun_offer (run, task, position) WHERE taken IS NULL;
CREATE INDEX rerun_offer_rerunning ON rerun_offer (run, taken)
    WHERE taken IS NOT NULL AND action != 'reuse' AND idx IS NOT NULL;

-- A run that a task of the run `sender` has started, through the API or with an event.
CREATE TABLE started_run (run TEXT PRIMARY KEY, sender TEXT NOT NULL) WITHOUT ROWID;
CREATE INDEX started_run_by_sender ON started_run (sender);
ALTER TABLE topic_event ADD COLUMN sender TEXT NOT NULL DEFAULT '';
