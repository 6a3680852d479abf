-- The assets that the newest version of each DAG names. `key` is `assets.key_of`, and `role` is
-- `inlet`, `outlet` or `schedule`. For the last, `bytes` is the size of the waiting events, and
-- `loss` says why an event is missing from them.
CREATE TABLE asset_use (
    workflow TEXT NOT NULL, role TEXT NOT NULL, key TEXT NOT NULL, prefix TEXT NOT NULL,
    asset BLOB NOT NULL, bytes INTEGER NOT NULL DEFAULT 0, loss TEXT NOT NULL DEFAULT '',
    PRIMARY KEY (workflow, role, key)
) WITHOUT ROWID;
CREATE INDEX asset_use_by_key ON asset_use (prefix, key);

-- The events that an attempt publishes if its success is accepted.
CREATE TABLE asset_offer (
    run TEXT NOT NULL REFERENCES run (id) ON DELETE CASCADE, idx INTEGER NOT NULL,
    attempt INTEGER NOT NULL, events BLOB NOT NULL,
    PRIMARY KEY (run, idx)
) WITHOUT ROWID;

-- The history. `source` is a workflow, or '' for a request. Retention spares what is `kept`.
CREATE TABLE asset_event (
    id INTEGER PRIMARY KEY, prefix TEXT NOT NULL, uri TEXT NOT NULL, source TEXT NOT NULL,
    at INTEGER NOT NULL, kept INTEGER NOT NULL, data BLOB NOT NULL
);
CREATE INDEX asset_event_by_uri ON asset_event (prefix, uri, id);
CREATE INDEX asset_event_by_time ON asset_event (at) WHERE kept = 0;

-- Each DAG's copy of an event. `run_id` is Airflow's id of the run that has consumed it, and ''
-- while it waits. It `counts` for the condition unless it arrived during a pause.
CREATE TABLE asset_delivery (
    workflow TEXT NOT NULL, run_id TEXT NOT NULL, key TEXT NOT NULL, counts INTEGER NOT NULL,
    event INTEGER NOT NULL, run TEXT NOT NULL, data BLOB NOT NULL,
    PRIMARY KEY (workflow, run_id, key, counts, event)
) WITHOUT ROWID;
CREATE INDEX asset_delivery_by_run ON asset_delivery (run);
