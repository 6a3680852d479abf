-- Published events, since apply version 5: the newest ones of all topics, for programs that listen.
CREATE TABLE topic_log (
    revision INTEGER PRIMARY KEY, topic TEXT NOT NULL, at INTEGER NOT NULL, data BLOB NOT NULL
);
CREATE INDEX topic_log_by_topic ON topic_log (topic, revision);

-- topic_log_bytes: size of topic_log. topic_log_gone: revision of the newest event that was deleted.
INSERT INTO meta (key, value) VALUES ('topic_log_bytes', 0), ('topic_log_gone', 0);
