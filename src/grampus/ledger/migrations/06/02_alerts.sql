-- Alerts, since apply version 6. subject: '' for a run that decides whether its workflow is in
-- `failing`; otherwise what the alert is about, see subjects.py.
ALTER TABLE alert ADD COLUMN subject TEXT NOT NULL DEFAULT '';

-- Finds the newest message that a channel has got, however many could not be delivered since.
CREATE INDEX notification_sent ON notification (channel, id) WHERE state = 'sent' AND test = 0;

-- Services that have failed, until the next crash after a time without any. times: how often they have
-- failed. crashed: when a replica crashed last.
CREATE TABLE service_failure (
    service TEXT PRIMARY KEY, times INTEGER NOT NULL, crashed INTEGER NOT NULL
) WITHOUT ROWID;
