-- Published events and webhooks, since apply version 4. Times are wall milliseconds.

-- Webhooks: who may publish in the topic `hook/NAME`. scheme: `token`, `github` or `standard`. token:
-- SHA-256 of the token, or empty. secret: name of the secret that signs, or ''. received: when the
-- newest event came, or NULL. events: how many came.
CREATE TABLE hook (
    name TEXT PRIMARY KEY, scheme TEXT NOT NULL, token BLOB NOT NULL, secret TEXT NOT NULL,
    created INTEGER NOT NULL, author TEXT NOT NULL, received INTEGER, events INTEGER NOT NULL
) WITHOUT ROWID;

-- Schedules that follow a topic. schedule: name of the workflow.
CREATE TABLE topic_schedule (schedule TEXT PRIMARY KEY, topic TEXT NOT NULL) WITHOUT ROWID;
CREATE INDEX topic_schedule_by_topic ON topic_schedule (topic, schedule);

-- Events that some schedule has not taken yet.
CREATE TABLE topic_event (
    revision INTEGER PRIMARY KEY, topic TEXT NOT NULL, at INTEGER NOT NULL, data BLOB NOT NULL
);

-- The keys with which events were published, for a day: the same key is the same event.
CREATE TABLE topic_key (
    topic TEXT NOT NULL, key TEXT NOT NULL, event INTEGER NOT NULL, at INTEGER NOT NULL,
    PRIMARY KEY (topic, key)
) WITHOUT ROWID;
CREATE INDEX topic_key_by_time ON topic_key (at);

-- What became of each event for each schedule. event: its revision. Successive events without a run
-- and with the same reason are one row, up to `last`. outcome: `waiting` until it is decided, then
-- `run`, `skipped`, `paused` or `failed`. received: when the event came. at: when it was decided.
CREATE TABLE event_start (
    schedule TEXT NOT NULL, event INTEGER NOT NULL, last INTEGER NOT NULL, count INTEGER NOT NULL,
    topic TEXT NOT NULL, outcome TEXT NOT NULL, run TEXT NOT NULL, reason TEXT NOT NULL,
    received INTEGER NOT NULL, at INTEGER NOT NULL,
    PRIMARY KEY (schedule, event)
) WITHOUT ROWID;
CREATE INDEX event_start_waiting ON event_start (schedule, event) WHERE outcome = 'waiting';
CREATE INDEX event_start_of_event ON event_start (event) WHERE outcome = 'waiting';
CREATE INDEX event_start_by_time ON event_start (at) WHERE outcome != 'waiting';

-- topic_bytes: size of topic_event. topic_keys: rows of topic_key.
INSERT INTO meta (key, value) VALUES ('topic_bytes', 0), ('topic_keys', 0);
