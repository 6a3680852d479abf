-- Requests to webhooks, since apply version 8.

-- request: headers and query of an event as JSON, or empty. `data` of topic_event and topic_log may
-- be compressed (`packing.py`).
ALTER TABLE topic_event ADD COLUMN request BLOB NOT NULL DEFAULT x'';

-- refused: how many requests were refused. refused_at, refusal: time and reason of the newest one.
-- `scheme` may also be `stripe` or `slack`, and `outcome` of event_start `refused`.
ALTER TABLE hook ADD COLUMN refused INTEGER NOT NULL DEFAULT 0;
ALTER TABLE hook ADD COLUMN refused_at INTEGER;
ALTER TABLE hook ADD COLUMN refusal TEXT NOT NULL DEFAULT '';
