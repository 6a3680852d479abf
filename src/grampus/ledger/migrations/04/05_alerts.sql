-- Alerts and their notifications, since apply version 4. Times are wall milliseconds.

-- Who is told what. events: kinds of alerts, sorted and separated by commas. scope: a pattern for
-- names of workflows. channel: name of a connection.
CREATE TABLE alert_rule (
    id INTEGER PRIMARY KEY, events TEXT NOT NULL, scope TEXT NOT NULL, channel TEXT NOT NULL,
    author TEXT NOT NULL, created INTEGER NOT NULL
);

-- Workflows of which nothing is told for a while.
CREATE TABLE alert_mute (
    scope TEXT PRIMARY KEY, until INTEGER NOT NULL, author TEXT NOT NULL
) WITHOUT ROWID;

-- Workflows whose newest run that has ended failed. run: the first one that failed. since: when.
CREATE TABLE failing (
    workflow TEXT PRIMARY KEY, run TEXT NOT NULL, since INTEGER NOT NULL
) WITHOUT ROWID;

-- One row for each event and channel. revision: that of the event `alert.raised`. duration: of the
-- run in ms, or since the first failure for `recovered`; else NULL. notification: NULL while it
-- waits for one.
CREATE TABLE alert (
    revision INTEGER PRIMARY KEY, channel TEXT NOT NULL, event TEXT NOT NULL,
    workflow TEXT NOT NULL, run TEXT NOT NULL, task TEXT NOT NULL, text TEXT NOT NULL,
    at INTEGER NOT NULL, duration INTEGER, notification INTEGER
);
CREATE INDEX alert_waiting ON alert (channel, revision) WHERE notification IS NULL;
CREATE INDEX alert_by_notification ON alert (notification, revision)
    WHERE notification IS NOT NULL;

-- Unreachable workers that were reported, with the registration after which that was.
CREATE TABLE alert_worker (session INTEGER PRIMARY KEY, registered INTEGER NOT NULL);

-- Channels that have had alerts. waiting: how many wait for a notification. omitted: how many more
-- were only counted. opened: when the newest notification was made, or 0. streak: how many before it
-- followed each other closely.
CREATE TABLE alert_channel (
    name TEXT PRIMARY KEY, waiting INTEGER NOT NULL, omitted INTEGER NOT NULL,
    opened INTEGER NOT NULL, streak INTEGER NOT NULL
) WITHOUT ROWID;

-- Messages with one or more alerts. id: revision of the event that made it. state: `sending`,
-- `waiting` (for the next try), `sent` or `undeliverable`. try: number of the newest one, or 0.
-- epoch: of the leadership that made this try. next: when the next try is due, or NULL. waited: sum
-- of all times between tries, in ms. repeated: 1 if an earlier try may have arrived. alerts: number
-- of alerts, with those that were only counted. test: 1 if a user asked for it.
CREATE TABLE notification (
    id INTEGER PRIMARY KEY, channel TEXT NOT NULL, state TEXT NOT NULL, try INTEGER NOT NULL,
    epoch INTEGER NOT NULL, next INTEGER, waited INTEGER NOT NULL, repeated INTEGER NOT NULL,
    error TEXT NOT NULL, alerts INTEGER NOT NULL, test INTEGER NOT NULL, opened INTEGER NOT NULL,
    ended INTEGER
);
CREATE INDEX notification_open ON notification (channel, id) WHERE ended IS NULL;
CREATE INDEX notification_by_channel ON notification (channel, id);
CREATE INDEX notification_by_end ON notification (ended, id) WHERE ended IS NOT NULL;
