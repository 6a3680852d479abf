-- The ledger's schema at apply version 15. Written by `make generate`; don't edit it.
-- The scripts in src/grampus/ledger/migrations/ explain the columns.

CREATE TABLE accepted_time (
    workflow TEXT NOT NULL, last INTEGER NOT NULL, first INTEGER NOT NULL,
    revision INTEGER NOT NULL, at INTEGER NOT NULL, PRIMARY KEY (workflow, last, first)
) STRICT, WITHOUT ROWID;

CREATE TABLE access (
    who TEXT NOT NULL, pattern TEXT NOT NULL, role TEXT NOT NULL, PRIMARY KEY (who, pattern)
) WITHOUT ROWID;
CREATE INDEX access_of_authors ON access (pattern) WHERE role = 'author';

CREATE TABLE airflow_ending (
    run TEXT NOT NULL, idx INTEGER NOT NULL, attempt INTEGER NOT NULL, state TEXT NOT NULL,
    reason TEXT NOT NULL, lengths BLOB NOT NULL, due INTEGER NOT NULL, round INTEGER NOT NULL,
    failures INTEGER NOT NULL, looks INTEGER NOT NULL, saved TEXT NOT NULL,
    PRIMARY KEY (run, idx)
) WITHOUT ROWID;

CREATE TABLE airflow_home (
    name TEXT PRIMARY KEY, number INTEGER NOT NULL, deleted INTEGER NOT NULL, disk TEXT NOT NULL,
    worker TEXT NOT NULL, is_local INTEGER NOT NULL, first_run TEXT NOT NULL
) STRICT, WITHOUT ROWID;

CREATE TABLE airflow_input (
    run TEXT NOT NULL, reader TEXT NOT NULL, workflow TEXT NOT NULL, tick INTEGER NOT NULL,
    task TEXT NOT NULL,
    PRIMARY KEY (run, reader, workflow, tick, task)
) WITHOUT ROWID;
CREATE INDEX airflow_input_by_tick ON airflow_input (workflow, tick);

CREATE TABLE airflow_last_run (
    workflow TEXT PRIMARY KEY, tick INTEGER NOT NULL, params BLOB NOT NULL
) WITHOUT ROWID;

CREATE TABLE airflow_run (
    run TEXT PRIMARY KEY REFERENCES run (id) ON DELETE CASCADE, workflow TEXT NOT NULL,
    run_id TEXT NOT NULL, logical_date INTEGER, tick INTEGER, resets TEXT NOT NULL
) WITHOUT ROWID;
CREATE INDEX airflow_run_by_date ON airflow_run (workflow, logical_date);
CREATE INDEX airflow_run_by_id ON airflow_run (workflow, run_id);
CREATE INDEX airflow_run_by_reset ON airflow_run (resets) WHERE resets != '';
CREATE INDEX airflow_run_by_tick ON airflow_run (workflow, tick) WHERE tick IS NOT NULL;

CREATE TABLE airflow_skip (
    run TEXT NOT NULL, idx INTEGER NOT NULL, branch INTEGER NOT NULL, attempt INTEGER NOT NULL,
    PRIMARY KEY (run, idx, branch)
) WITHOUT ROWID;

CREATE TABLE airflow_wait (
    run TEXT NOT NULL REFERENCES run (id) ON DELETE CASCADE, idx INTEGER NOT NULL,
    phase TEXT NOT NULL, holds TEXT NOT NULL, attempt INTEGER NOT NULL, crashes INTEGER NOT NULL,
    hand_over BLOB NOT NULL, key TEXT NOT NULL, sealed BLOB NOT NULL,
    PRIMARY KEY (run, idx)
) WITHOUT ROWID;

CREATE TABLE alert (
    revision INTEGER PRIMARY KEY, channel TEXT NOT NULL, event TEXT NOT NULL,
    workflow TEXT NOT NULL, run TEXT NOT NULL, task TEXT NOT NULL, text TEXT NOT NULL,
    at INTEGER NOT NULL, duration INTEGER, notification INTEGER
, subject TEXT NOT NULL DEFAULT '', chain TEXT NOT NULL DEFAULT '');
CREATE INDEX alert_by_notification ON alert (notification, revision)
    WHERE notification IS NOT NULL;
CREATE INDEX alert_waiting ON alert (channel, revision) WHERE notification IS NULL;

CREATE TABLE alert_channel (
    name TEXT PRIMARY KEY, waiting INTEGER NOT NULL, omitted INTEGER NOT NULL,
    opened INTEGER NOT NULL, streak INTEGER NOT NULL
) WITHOUT ROWID;

CREATE TABLE alert_effect (
    id TEXT PRIMARY KEY, chain TEXT NOT NULL, guesses INTEGER NOT NULL, at INTEGER NOT NULL
) WITHOUT ROWID;
CREATE INDEX alert_effect_by_time ON alert_effect (at, id);

CREATE TABLE alert_mute (
    scope TEXT PRIMARY KEY, until INTEGER NOT NULL, author TEXT NOT NULL
) WITHOUT ROWID;

CREATE TABLE alert_rule (
    id INTEGER PRIMARY KEY, events TEXT NOT NULL, scope TEXT NOT NULL, channel TEXT NOT NULL,
    author TEXT NOT NULL, created INTEGER NOT NULL
, tags TEXT NOT NULL DEFAULT '', owners TEXT NOT NULL DEFAULT '');

CREATE TABLE alert_worker (session INTEGER PRIMARY KEY, registered INTEGER NOT NULL);

CREATE TABLE api_token (
    id TEXT PRIMARY KEY, person TEXT NOT NULL, kind TEXT NOT NULL, hash BLOB NOT NULL,
    created INTEGER NOT NULL, expires INTEGER NOT NULL, cookie_hash BLOB NOT NULL, role TEXT,
    pattern TEXT, operations TEXT NOT NULL, label TEXT NOT NULL, ended INTEGER,
    ended_by TEXT NOT NULL
, creator TEXT NOT NULL DEFAULT '') WITHOUT ROWID;
CREATE INDEX api_token_by_person ON api_token (person, created);

CREATE TABLE asset_delivery (
    workflow TEXT NOT NULL, run_id TEXT NOT NULL, key TEXT NOT NULL, counts INTEGER NOT NULL,
    event INTEGER NOT NULL, run TEXT NOT NULL, data BLOB NOT NULL,
    PRIMARY KEY (workflow, run_id, key, counts, event)
) WITHOUT ROWID;
CREATE INDEX asset_delivery_by_run ON asset_delivery (run);

CREATE TABLE asset_event (
    id INTEGER PRIMARY KEY, prefix TEXT NOT NULL, uri TEXT NOT NULL, source TEXT NOT NULL,
    at INTEGER NOT NULL, kept INTEGER NOT NULL, data BLOB NOT NULL
);
CREATE INDEX asset_event_by_time ON asset_event (at) WHERE kept = 0;
CREATE INDEX asset_event_by_uri ON asset_event (prefix, uri, id);

CREATE TABLE asset_offer (
    run TEXT NOT NULL REFERENCES run (id) ON DELETE CASCADE, idx INTEGER NOT NULL,
    attempt INTEGER NOT NULL, events BLOB NOT NULL,
    PRIMARY KEY (run, idx)
) WITHOUT ROWID;

CREATE TABLE asset_use (
    workflow TEXT NOT NULL, role TEXT NOT NULL, key TEXT NOT NULL, prefix TEXT NOT NULL,
    asset BLOB NOT NULL, bytes INTEGER NOT NULL DEFAULT 0, loss TEXT NOT NULL DEFAULT '',
    PRIMARY KEY (workflow, role, key)
) WITHOUT ROWID;
CREATE INDEX asset_use_by_key ON asset_use (prefix, key);

CREATE TABLE atomic_run (run TEXT PRIMARY KEY, line TEXT NOT NULL) STRICT, WITHOUT ROWID;
CREATE INDEX atomic_run_by_line ON atomic_run (line);

CREATE TABLE attempt (
    session INTEGER NOT NULL, n INTEGER NOT NULL, run TEXT NOT NULL, task INTEGER NOT NULL,
    attempt INTEGER NOT NULL, state TEXT NOT NULL, slots INTEGER NOT NULL,
    started INTEGER NOT NULL, running INTEGER, ended INTEGER, exit INTEGER, error TEXT NOT NULL,
    stdout INTEGER NOT NULL, stderr INTEGER NOT NULL, token INTEGER NOT NULL,
    lease INTEGER NOT NULL, image TEXT NOT NULL DEFAULT '', startup INTEGER NOT NULL DEFAULT 0, cold_reason TEXT NOT NULL DEFAULT '', cache TEXT NOT NULL DEFAULT '', cached_from TEXT NOT NULL DEFAULT '', process BLOB, transfers BLOB,
    PRIMARY KEY (session, n)
) WITHOUT ROWID;
CREATE UNIQUE INDEX attempt_by_task ON attempt (run, task, attempt);
CREATE INDEX attempt_live ON attempt (session, n) WHERE ended IS NULL;

CREATE TABLE audit (
    id INTEGER PRIMARY KEY, hour INTEGER NOT NULL, who TEXT NOT NULL, token TEXT NOT NULL,
    operation TEXT NOT NULL, target TEXT NOT NULL, outcome TEXT NOT NULL,
    of_rights INTEGER NOT NULL, first INTEGER NOT NULL, last INTEGER NOT NULL,
    count INTEGER NOT NULL, turn INTEGER NOT NULL DEFAULT 1
);
CREATE UNIQUE INDEX audit_by_change
    ON audit (who, of_rights, hour, token, operation, target, outcome, turn);
CREATE INDEX audit_by_target ON audit (target);
CREATE INDEX audit_by_time ON audit (first);

CREATE TABLE audit_size (
    of_rights INTEGER NOT NULL, who TEXT NOT NULL, size INTEGER NOT NULL,
    PRIMARY KEY (of_rights, who)
) WITHOUT ROWID;

CREATE TABLE backfill (
    id TEXT PRIMARY KEY, seq INTEGER NOT NULL, schedule TEXT NOT NULL, workflow TEXT NOT NULL,
    version INTEGER NOT NULL, params BLOB NOT NULL, selected TEXT NOT NULL,
    first INTEGER NOT NULL, last INTEGER NOT NULL, ticks INTEGER NOT NULL,
    max_parallel INTEGER NOT NULL, max_failed INTEGER NOT NULL,
    state TEXT NOT NULL, changed_by TEXT NOT NULL DEFAULT '',
    next_tick INTEGER, again INTEGER, again_until INTEGER,
    passed INTEGER NOT NULL DEFAULT 0, open INTEGER NOT NULL DEFAULT 0,
    succeeded INTEGER NOT NULL DEFAULT 0, failed INTEGER NOT NULL DEFAULT 0,
    cancelled INTEGER NOT NULL DEFAULT 0, failures INTEGER NOT NULL DEFAULT 0,
    author TEXT NOT NULL, created INTEGER NOT NULL, ended INTEGER
, reverse INTEGER NOT NULL DEFAULT 0, tasks TEXT NOT NULL DEFAULT '', without_run TEXT NOT NULL DEFAULT 'stop', dependents INTEGER NOT NULL DEFAULT 0, cause TEXT NOT NULL DEFAULT '') WITHOUT ROWID;
CREATE INDEX backfill_by_end ON backfill (ended) WHERE ended IS NOT NULL;
CREATE UNIQUE INDEX backfill_by_seq ON backfill (seq);
CREATE INDEX backfill_open ON backfill (workflow) WHERE open > 0;
CREATE INDEX backfill_unfinished ON backfill (workflow, seq) WHERE ended IS NULL;

CREATE TABLE backfill_dependent (
    backfill TEXT NOT NULL REFERENCES backfill (id) ON DELETE CASCADE, tick INTEGER NOT NULL,
    run TEXT NOT NULL, tasks TEXT NOT NULL, needs BLOB NOT NULL, is_started INTEGER NOT NULL,
    PRIMARY KEY (backfill, tick)
) WITHOUT ROWID;
CREATE INDEX backfill_dependent_by_tick ON backfill_dependent (tick);

CREATE TABLE backfill_tick (
    backfill TEXT NOT NULL, tick INTEGER NOT NULL, run TEXT NOT NULL, state TEXT NOT NULL,
    tries INTEGER NOT NULL, reason TEXT NOT NULL,
    PRIMARY KEY (backfill, tick)
) WITHOUT ROWID;
CREATE INDEX backfill_tick_by_state ON backfill_tick (backfill, state, tick);

CREATE TABLE blob_ref (
    hash TEXT NOT NULL, owner TEXT NOT NULL,
    PRIMARY KEY (owner, hash)
) WITHOUT ROWID;
CREATE INDEX blob_ref_by_hash ON blob_ref (hash);

CREATE TABLE booking (
    session INTEGER NOT NULL, n INTEGER NOT NULL, memory INTEGER NOT NULL, gpus TEXT NOT NULL,
    share INTEGER NOT NULL, priority INTEGER NOT NULL, since INTEGER NOT NULL,
    stop TEXT NOT NULL DEFAULT '', notice INTEGER NOT NULL DEFAULT 0,
    PRIMARY KEY (session, n)
) WITHOUT ROWID;

CREATE TABLE bucket (
    id INTEGER PRIMARY KEY, url TEXT NOT NULL, active INTEGER NOT NULL, generation INTEGER NOT NULL
);

CREATE TABLE bucket_detour (
    worker TEXT PRIMARY KEY, text TEXT NOT NULL, reported INTEGER NOT NULL
) WITHOUT ROWID;

CREATE TABLE bucket_object (
    hash TEXT PRIMARY KEY, name TEXT NOT NULL, size INTEGER NOT NULL, used INTEGER NOT NULL
, verified INTEGER NOT NULL DEFAULT 1, tail_size INTEGER NOT NULL DEFAULT 0, tail_hash TEXT NOT NULL DEFAULT '') WITHOUT ROWID;
CREATE UNIQUE INDEX bucket_object_by_name ON bucket_object (name);

CREATE TABLE bucket_problem (
    server TEXT PRIMARY KEY, text TEXT NOT NULL, alerted INTEGER NOT NULL
) WITHOUT ROWID;

CREATE TABLE bucket_trash (name TEXT PRIMARY KEY, retired INTEGER NOT NULL) WITHOUT ROWID;

CREATE TABLE cache_entry (
    workflow TEXT NOT NULL, key TEXT NOT NULL, trial INTEGER NOT NULL, record TEXT NOT NULL,
    source TEXT NOT NULL, made INTEGER NOT NULL, token INTEGER NOT NULL,
    run TEXT NOT NULL, label TEXT NOT NULL, used INTEGER NOT NULL,
    parts BLOB NOT NULL, result BLOB NOT NULL,
    PRIMARY KEY (workflow, key, trial, record)
) WITHOUT ROWID;
CREATE INDEX cache_entry_by_label ON cache_entry (workflow, label, used);
CREATE INDEX cache_entry_by_run ON cache_entry (run);

CREATE TABLE call (
    run TEXT NOT NULL, number INTEGER NOT NULL, idx INTEGER, due INTEGER, end_order INTEGER,
    cancelled INTEGER NOT NULL, made INTEGER NOT NULL, ended INTEGER,
    task TEXT NOT NULL, digest TEXT NOT NULL, made_after INTEGER NOT NULL, line TEXT NOT NULL,
    preview TEXT NOT NULL, inputs BLOB NOT NULL, encoding TEXT NOT NULL, blob TEXT,
    size INTEGER NOT NULL, data BLOB NOT NULL, later_uses BLOB NOT NULL DEFAULT x'',
    PRIMARY KEY (run, number)
) WITHOUT ROWID;
CREATE UNIQUE INDEX call_by_element ON call (run, idx);
CREATE INDEX call_by_end ON call (run, end_order, due);

CREATE TABLE call_history (
    run TEXT PRIMARY KEY, calls INTEGER NOT NULL, ends INTEGER NOT NULL, cancelled INTEGER,
    cut INTEGER
) WITHOUT ROWID;

CREATE TABLE call_item (
    run TEXT NOT NULL, idx INTEGER NOT NULL, item BLOB NOT NULL, PRIMARY KEY (run, idx)
) STRICT;

CREATE TABLE called_run (run TEXT PRIMARY KEY, passed TEXT NOT NULL) STRICT, WITHOUT ROWID;

CREATE TABLE cluster_result (
    session INTEGER NOT NULL, seq INTEGER NOT NULL, answer BLOB NOT NULL,
    PRIMARY KEY (session, seq)
) WITHOUT ROWID;

CREATE TABLE cluster_session (
    id INTEGER PRIMARY KEY, instance TEXT NOT NULL UNIQUE, name TEXT NOT NULL,
    ttl INTEGER NOT NULL, opened INTEGER NOT NULL, acked INTEGER NOT NULL, keys INTEGER NOT NULL
, user TEXT, revoked INTEGER NOT NULL DEFAULT 0, account TEXT NOT NULL DEFAULT '');
CREATE INDEX cluster_session_of_account ON cluster_session (account);

CREATE TABLE data (
    name TEXT NOT NULL, tick INTEGER NOT NULL, revision INTEGER NOT NULL, run TEXT NOT NULL,
    at INTEGER NOT NULL, follows INTEGER NOT NULL, stamp INTEGER NOT NULL DEFAULT 0,
    PRIMARY KEY (name, tick)
) WITHOUT ROWID;
CREATE INDEX data_by_revision ON data (name, revision);

CREATE TABLE data_name (name TEXT PRIMARY KEY, ticks INTEGER NOT NULL) WITHOUT ROWID;

CREATE TABLE dataset (
    name TEXT NOT NULL, trial TEXT NOT NULL, numbered INTEGER NOT NULL, PRIMARY KEY (name, trial)
) STRICT, WITHOUT ROWID;
CREATE INDEX dataset_by_trial ON dataset (trial) WHERE trial != '';

CREATE TABLE dataset_blob (
    name TEXT NOT NULL, trial TEXT NOT NULL, hash TEXT NOT NULL, first INTEGER NOT NULL,
    last INTEGER,
    PRIMARY KEY (name, trial, hash, first)
) STRICT, WITHOUT ROWID;
CREATE INDEX dataset_blob_by_hash ON dataset_blob (hash);

CREATE TABLE dataset_draft (
    line TEXT NOT NULL, name TEXT NOT NULL, run TEXT NOT NULL, base_trial TEXT NOT NULL,
    base INTEGER NOT NULL,
    PRIMARY KEY (line, name)
) STRICT, WITHOUT ROWID;
CREATE INDEX dataset_draft_by_run ON dataset_draft (run);

CREATE TABLE dataset_hold (
    name TEXT NOT NULL, trial TEXT NOT NULL, run TEXT NOT NULL, at INTEGER NOT NULL,
    PRIMARY KEY (name, trial, run)
) STRICT, WITHOUT ROWID;
CREATE INDEX dataset_hold_by_run ON dataset_hold (run);

CREATE TABLE dataset_left (
    run TEXT NOT NULL, idx INTEGER NOT NULL, name TEXT NOT NULL, trial TEXT NOT NULL,
    version INTEGER NOT NULL, base_trial TEXT NOT NULL, base INTEGER NOT NULL, top TEXT NOT NULL,
    draft TEXT NOT NULL,
    PRIMARY KEY (run, idx, name)
) STRICT, WITHOUT ROWID;
CREATE INDEX dataset_left_by_draft ON dataset_left (draft) WHERE draft != '';

CREATE TABLE dataset_partition (
    name TEXT NOT NULL, line TEXT NOT NULL, part TEXT NOT NULL, first INTEGER NOT NULL, last INTEGER,
    content INTEGER NOT NULL, at INTEGER NOT NULL, workflow TEXT NOT NULL, top TEXT NOT NULL,
    date INTEGER, is_dated INTEGER NOT NULL, outdates INTEGER NOT NULL, origin INTEGER NOT NULL,
    concerns INTEGER, PRIMARY KEY (name, line, part, first)
) STRICT, WITHOUT ROWID;
CREATE INDEX dataset_partition_by_content ON dataset_partition (content) WHERE content > 0;
CREATE INDEX dataset_partition_by_first ON dataset_partition (name, first) WHERE line = '';
CREATE INDEX dataset_partition_by_last ON dataset_partition (name, line, last)
    WHERE last IS NOT NULL AND content >= 0;

CREATE TABLE dataset_released (hash TEXT PRIMARY KEY, at INTEGER NOT NULL) STRICT, WITHOUT ROWID;
CREATE INDEX dataset_released_by_time ON dataset_released (at);

CREATE TABLE dataset_run (run TEXT PRIMARY KEY, usages BLOB NOT NULL) STRICT;

CREATE TABLE dataset_seen (
    run TEXT NOT NULL, idx INTEGER NOT NULL, name TEXT NOT NULL, version INTEGER NOT NULL,
    PRIMARY KEY (run, idx, name)
) STRICT, WITHOUT ROWID;

CREATE TABLE dataset_shortage (name TEXT PRIMARY KEY) STRICT, WITHOUT ROWID;

CREATE TABLE dataset_skip (
    run TEXT NOT NULL, idx INTEGER NOT NULL, name TEXT NOT NULL, version INTEGER NOT NULL,
    PRIMARY KEY (run, idx, name)
) STRICT, WITHOUT ROWID;

CREATE TABLE dataset_snapshot (
    run TEXT NOT NULL, idx INTEGER NOT NULL, name TEXT NOT NULL, trial TEXT NOT NULL,
    version INTEGER NOT NULL, warning TEXT NOT NULL,
    PRIMARY KEY (run, idx, name)
) STRICT, WITHOUT ROWID;
CREATE INDEX dataset_snapshot_by_version ON dataset_snapshot (name, trial, version);

CREATE TABLE dataset_upgrade (revision INTEGER PRIMARY KEY, run_seq INTEGER NOT NULL) STRICT;

CREATE TABLE dataset_use (
    run TEXT NOT NULL, idx INTEGER NOT NULL, name TEXT NOT NULL, trial TEXT NOT NULL,
    version INTEGER NOT NULL, round INTEGER NOT NULL, at INTEGER NOT NULL, writes INTEGER NOT NULL,
    session INTEGER NOT NULL, n INTEGER NOT NULL, wrote INTEGER, change BLOB,
    PRIMARY KEY (run, idx, name, trial, version)
) STRICT, WITHOUT ROWID;
CREATE INDEX dataset_use_by_version ON dataset_use (name, trial, version);

CREATE TABLE dataset_user (
    run TEXT NOT NULL, name TEXT NOT NULL, PRIMARY KEY (run, name)
) STRICT, WITHOUT ROWID;
CREATE INDEX dataset_user_by_name ON dataset_user (name);

CREATE TABLE dataset_version (
    name TEXT NOT NULL, trial TEXT NOT NULL, version INTEGER NOT NULL, base INTEGER NOT NULL,
    at INTEGER NOT NULL, keep INTEGER, added INTEGER NOT NULL,
    run TEXT NOT NULL, workflow TEXT NOT NULL, task TEXT NOT NULL, attempt INTEGER NOT NULL,
    worker TEXT NOT NULL, author TEXT NOT NULL, request TEXT NOT NULL, restored INTEGER NOT NULL,
    hash TEXT NOT NULL, size INTEGER NOT NULL, files INTEGER NOT NULL, path TEXT NOT NULL,
    data BLOB,
    PRIMARY KEY (name, trial, version)
) STRICT, WITHOUT ROWID;

CREATE TABLE dataset_write (
    name TEXT NOT NULL, version INTEGER NOT NULL, workflow TEXT NOT NULL, tick INTEGER NOT NULL,
    top TEXT NOT NULL, run TEXT NOT NULL, repair TEXT NOT NULL, round INTEGER NOT NULL,
    backfill TEXT NOT NULL, parent INTEGER NOT NULL, is_undone INTEGER NOT NULL,
    PRIMARY KEY (name, version)
) STRICT, WITHOUT ROWID;
CREATE INDEX dataset_write_by_backfill ON dataset_write (name, backfill, version)
    WHERE backfill != '';
CREATE INDEX dataset_write_by_kind ON dataset_write (name, top = '', version);
CREATE INDEX dataset_write_by_top ON dataset_write (name, top, round, version);
CREATE INDEX dataset_write_by_workflow ON dataset_write (name, workflow, version);

CREATE TABLE dataset_writer (
    name TEXT NOT NULL, trial TEXT NOT NULL, session INTEGER NOT NULL, n INTEGER NOT NULL,
    PRIMARY KEY (name, trial)
) STRICT, WITHOUT ROWID;

CREATE TABLE date_note (
    workflow TEXT PRIMARY KEY, version INTEGER NOT NULL, text TEXT NOT NULL
) STRICT, WITHOUT ROWID;

CREATE TABLE deadline (
    workflow TEXT PRIMARY KEY, version INTEGER NOT NULL, moment INTEGER, since INTEGER,
    changed INTEGER NOT NULL
) WITHOUT ROWID;

CREATE TABLE done_tick (
    workflow TEXT NOT NULL, tick INTEGER NOT NULL, ended INTEGER NOT NULL,
    PRIMARY KEY (workflow, tick)
) WITHOUT ROWID;

CREATE TABLE earlier_version (name TEXT PRIMARY KEY, version INTEGER NOT NULL) STRICT, WITHOUT ROWID;

CREATE TABLE element (
    run TEXT NOT NULL, idx INTEGER NOT NULL, state TEXT NOT NULL, reason TEXT NOT NULL,
    attempt INTEGER NOT NULL, failures INTEGER NOT NULL, lost INTEGER NOT NULL, due INTEGER,
    started INTEGER, ended INTEGER, round INTEGER NOT NULL, PRIMARY KEY (run, idx)
) WITHOUT ROWID;
CREATE INDEX element_ready ON element (run, idx) WHERE state IN ('READY', 'RETRYING');

CREATE TABLE endpoint (
    session INTEGER NOT NULL, n INTEGER NOT NULL, run TEXT NOT NULL, change INTEGER NOT NULL,
    ready INTEGER NOT NULL, has_answered INTEGER NOT NULL, port INTEGER NOT NULL,
    relay TEXT NOT NULL, reason TEXT NOT NULL, since INTEGER NOT NULL, key BLOB,
    PRIMARY KEY (session, n)
) WITHOUT ROWID;
CREATE UNIQUE INDEX endpoint_by_key ON endpoint (key) WHERE key IS NOT NULL;

CREATE TABLE ephemeral_worker (name TEXT PRIMARY KEY) WITHOUT ROWID;

CREATE TABLE event (
    run TEXT NOT NULL, revision INTEGER NOT NULL, at INTEGER NOT NULL, kind TEXT NOT NULL,
    data BLOB NOT NULL,
    PRIMARY KEY (run, revision)
) WITHOUT ROWID;

CREATE TABLE event_backlog (
    schedule TEXT NOT NULL, stage TEXT NOT NULL, count INTEGER NOT NULL, size INTEGER NOT NULL,
    PRIMARY KEY (schedule, stage)
) STRICT, WITHOUT ROWID;

CREATE TABLE event_group_run (
    run TEXT PRIMARY KEY, schedule TEXT NOT NULL, grp TEXT NOT NULL
) STRICT, WITHOUT ROWID;
CREATE INDEX event_group_run_by_group ON event_group_run (schedule, grp);

CREATE TABLE event_start (
    schedule TEXT NOT NULL, event INTEGER NOT NULL, last INTEGER NOT NULL, count INTEGER NOT NULL,
    topic TEXT NOT NULL, outcome TEXT NOT NULL, run TEXT NOT NULL, reason TEXT NOT NULL,
    received INTEGER NOT NULL, at INTEGER NOT NULL, stage TEXT NOT NULL DEFAULT '', grp TEXT NOT NULL DEFAULT '', size INTEGER NOT NULL DEFAULT 0, is_charged INTEGER NOT NULL DEFAULT 1,
    PRIMARY KEY (schedule, event)
) WITHOUT ROWID;
CREATE INDEX event_start_by_time ON event_start (at) WHERE outcome != 'waiting';
CREATE INDEX event_start_in_group ON event_start (schedule, grp, event) WHERE stage != '';
CREATE INDEX event_start_kept ON event_start (schedule, event) WHERE stage = 'kept';
CREATE INDEX event_start_kept_by_time ON event_start (at) WHERE stage = 'kept';
CREATE INDEX event_start_kept_of_event ON event_start (event) WHERE stage = 'kept';
CREATE INDEX event_start_of_event ON event_start (event) WHERE outcome = 'waiting';
CREATE INDEX event_start_ready ON event_start (schedule, event)
    WHERE outcome = 'waiting' AND stage != 'held';
CREATE INDEX event_start_waiting ON event_start (schedule, event) WHERE outcome = 'waiting';

CREATE TABLE experiment_change (
    n INTEGER PRIMARY KEY, id TEXT NOT NULL, size INTEGER NOT NULL, parts TEXT NOT NULL,
    data BLOB NOT NULL
);

CREATE TABLE experiment_curve (
    session INTEGER NOT NULL, n INTEGER NOT NULL, run TEXT NOT NULL, task TEXT NOT NULL,
    attempt INTEGER NOT NULL, workflow TEXT NOT NULL, state TEXT NOT NULL,
    started INTEGER NOT NULL, ended INTEGER NOT NULL, params BLOB NOT NULL, summary BLOB NOT NULL,
    hash TEXT NOT NULL, stage INTEGER NOT NULL,
    PRIMARY KEY (session, n)
) WITHOUT ROWID;
CREATE INDEX experiment_curve_by_stage ON experiment_curve (stage, ended);

CREATE TABLE experiment_file (
    path TEXT PRIMARY KEY, size INTEGER NOT NULL, parts TEXT NOT NULL
) WITHOUT ROWID;

CREATE TABLE expiry_notice (
    key TEXT NOT NULL, channel TEXT NOT NULL, at INTEGER NOT NULL, PRIMARY KEY (key, channel)
) WITHOUT ROWID;
CREATE INDEX expiry_notice_by_time ON expiry_notice (at);

CREATE TABLE exposed_program (
    service TEXT NOT NULL REFERENCES service (name) ON DELETE CASCADE, program TEXT NOT NULL,
    PRIMARY KEY (service, program)
);

CREATE TABLE failing (
    workflow TEXT PRIMARY KEY, run TEXT NOT NULL, since INTEGER NOT NULL
) WITHOUT ROWID;

CREATE TABLE file_changes (
    old_bundle TEXT NOT NULL, new_bundle TEXT NOT NULL, at INTEGER NOT NULL,
    changed BLOB NOT NULL, removed BLOB NOT NULL, PRIMARY KEY (old_bundle, new_bundle)
) STRICT;
CREATE INDEX file_changes_by_time ON file_changes (at);

CREATE TABLE file_dates (hash TEXT PRIMARY KEY, dates BLOB NOT NULL) STRICT;

CREATE TABLE files_version (
    workflow TEXT NOT NULL, version INTEGER NOT NULL, run_seq INTEGER NOT NULL,
    PRIMARY KEY (workflow, version),
    FOREIGN KEY (workflow, version) REFERENCES workflow_version (name, version) ON DELETE CASCADE
) STRICT, WITHOUT ROWID;

CREATE TABLE follower (schedule TEXT PRIMARY KEY, seen INTEGER NOT NULL) WITHOUT ROWID;

CREATE TABLE follower_name (
    schedule TEXT NOT NULL, name TEXT NOT NULL, PRIMARY KEY (schedule, name)
) WITHOUT ROWID;
CREATE INDEX follower_name_by_name ON follower_name (name);

CREATE TABLE former_author (
    person TEXT NOT NULL, pattern TEXT NOT NULL, last_save INTEGER NOT NULL,
    PRIMARY KEY (person, pattern)
) WITHOUT ROWID;

CREATE TABLE former_name (
    name TEXT NOT NULL, version INTEGER NOT NULL, after INTEGER NOT NULL, heir TEXT NOT NULL,
    PRIMARY KEY (name, version)
) STRICT, WITHOUT ROWID;
CREATE INDEX former_name_by_heir ON former_name (heir);

CREATE TABLE gateway (url TEXT PRIMARY KEY) WITHOUT ROWID;

CREATE TABLE gone_workflow (workflow TEXT PRIMARY KEY) STRICT, WITHOUT ROWID;

CREATE TABLE health_condition (
    kind TEXT NOT NULL, subject TEXT NOT NULL, cause TEXT NOT NULL, remedy TEXT NOT NULL,
    severity TEXT NOT NULL, since INTEGER NOT NULL, evidence TEXT NOT NULL,
    present INTEGER NOT NULL, incident TEXT NOT NULL, incidents INTEGER NOT NULL,
    PRIMARY KEY (kind, subject)
) WITHOUT ROWID;
CREATE INDEX health_condition_incident ON health_condition (incident);

CREATE TABLE heartbeat_failure (
    connection TEXT PRIMARY KEY, since INTEGER NOT NULL, error TEXT NOT NULL
) WITHOUT ROWID;

CREATE TABLE held_run (run TEXT PRIMARY KEY) WITHOUT ROWID;

CREATE TABLE held_user (name TEXT PRIMARY KEY) WITHOUT ROWID;

CREATE TABLE hook (
    name TEXT PRIMARY KEY, scheme TEXT NOT NULL, token BLOB NOT NULL, secret TEXT NOT NULL,
    created INTEGER NOT NULL, author TEXT NOT NULL, received INTEGER, events INTEGER NOT NULL
, refused INTEGER NOT NULL DEFAULT 0, refused_at INTEGER, refusal TEXT NOT NULL DEFAULT '') WITHOUT ROWID;

CREATE TABLE join_group (token TEXT PRIMARY KEY, grp TEXT NOT NULL) WITHOUT ROWID;

CREATE TABLE join_token (
    id TEXT PRIMARY KEY, hash TEXT NOT NULL, role TEXT NOT NULL, name TEXT NOT NULL,
    created INTEGER NOT NULL, expires INTEGER NOT NULL, used INTEGER, used_by TEXT NOT NULL,
    key TEXT NOT NULL
, reusable INTEGER NOT NULL DEFAULT 0) WITHOUT ROWID;
CREATE INDEX join_token_by_end ON join_token (expires, id);

CREATE TABLE kept_tick (
    schedule TEXT NOT NULL, tick INTEGER NOT NULL, event INTEGER NOT NULL, run TEXT NOT NULL,
    is_due INTEGER NOT NULL, at INTEGER NOT NULL, PRIMARY KEY (schedule, tick)
) STRICT, WITHOUT ROWID;
CREATE INDEX kept_tick_by_event ON kept_tick (schedule, is_due, event);
CREATE INDEX kept_tick_by_time ON kept_tick (at);

CREATE TABLE key_share (account TEXT PRIMARY KEY, bytes INTEGER NOT NULL) WITHOUT ROWID;

CREATE TABLE keyspace (
    id INTEGER PRIMARY KEY CHECK (id = 1), bytes INTEGER NOT NULL, rows INTEGER NOT NULL,
    row_bytes INTEGER NOT NULL, compacted INTEGER NOT NULL
);

CREATE TABLE kv (
    key BLOB PRIMARY KEY, value BLOB NOT NULL, created INTEGER NOT NULL, modified INTEGER NOT NULL,
    version INTEGER NOT NULL, session INTEGER NOT NULL
, account TEXT NOT NULL DEFAULT '') WITHOUT ROWID;
CREATE INDEX kv_of_session ON kv (session) WHERE session != 0;

CREATE TABLE kv_history (
    revision INTEGER NOT NULL, place INTEGER NOT NULL, at INTEGER NOT NULL, key BLOB NOT NULL,
    value BLOB, created INTEGER NOT NULL, version INTEGER NOT NULL, session INTEGER NOT NULL,
    PRIMARY KEY (revision, place)
) WITHOUT ROWID;

CREATE TABLE large_param (
    run TEXT NOT NULL, name TEXT NOT NULL, workflow TEXT NOT NULL, hash TEXT, size INTEGER NOT NULL,
    PRIMARY KEY (run, name)
) STRICT, WITHOUT ROWID;
CREATE INDEX large_param_by_hash ON large_param (hash, workflow);

CREATE TABLE last_success (workflow TEXT PRIMARY KEY, at INTEGER NOT NULL) WITHOUT ROWID;

CREATE TABLE lineage_due (
    model TEXT NOT NULL, version INTEGER NOT NULL, PRIMARY KEY (model, version),
    FOREIGN KEY (model, version) REFERENCES model_version (model, version) ON DELETE CASCADE
) STRICT, WITHOUT ROWID;

CREATE TABLE lineage_run (
    model TEXT NOT NULL, version INTEGER NOT NULL, n INTEGER NOT NULL, run TEXT NOT NULL,
    workflow TEXT NOT NULL, data BLOB NOT NULL,
    PRIMARY KEY (model, version, n),
    FOREIGN KEY (model, version) REFERENCES model_version (model, version) ON DELETE CASCADE
) STRICT, WITHOUT ROWID;
CREATE INDEX lineage_run_by_run ON lineage_run (run);

CREATE TABLE lock_holder (
    queue BLOB PRIMARY KEY, token INTEGER NOT NULL, since INTEGER NOT NULL
) WITHOUT ROWID;

CREATE TABLE look (
    run TEXT NOT NULL, idx INTEGER NOT NULL, due INTEGER NOT NULL, seen TEXT NOT NULL,
    PRIMARY KEY (run, idx)
) WITHOUT ROWID;
CREATE INDEX look_by_due ON look (due);

CREATE TABLE map (
    run TEXT NOT NULL, idx INTEGER NOT NULL, total INTEGER NOT NULL, places INTEGER NOT NULL,
    cursor INTEGER NOT NULL, open INTEGER NOT NULL, done INTEGER NOT NULL, failed INTEGER NOT NULL,
    since INTEGER NOT NULL, halted TEXT NOT NULL, round INTEGER NOT NULL,
    has_rows INTEGER NOT NULL, told_retry INTEGER NOT NULL DEFAULT 0, told_lost INTEGER NOT NULL DEFAULT 0, PRIMARY KEY (run, idx)
) WITHOUT ROWID;

CREATE TABLE map_items (
    run TEXT NOT NULL, idx INTEGER NOT NULL, first INTEGER NOT NULL, items BLOB NOT NULL,
    PRIMARY KEY (run, idx, first)
) WITHOUT ROWID;

CREATE TABLE meta (key TEXT PRIMARY KEY, value) WITHOUT ROWID;

CREATE TABLE model (
    name TEXT PRIMARY KEY, version INTEGER NOT NULL, versions INTEGER NOT NULL,
    created INTEGER NOT NULL
) WITHOUT ROWID;
CREATE INDEX model_deleted ON model (created, name) WHERE versions = 0;

CREATE TABLE model_alias (
    model TEXT NOT NULL, alias TEXT NOT NULL, version INTEGER NOT NULL, before INTEGER,
    changed INTEGER NOT NULL, author TEXT NOT NULL, rolled_back INTEGER NOT NULL DEFAULT 0, counts_for TEXT, PRIMARY KEY (model, alias)
) WITHOUT ROWID;

CREATE TABLE model_alias_past (
    model TEXT NOT NULL, alias TEXT NOT NULL, n INTEGER NOT NULL, version INTEGER NOT NULL,
    PRIMARY KEY (model, alias, n)
) WITHOUT ROWID;

CREATE TABLE model_blob (
    hash TEXT NOT NULL, model TEXT NOT NULL, version INTEGER NOT NULL,
    PRIMARY KEY (hash, model, version)
) WITHOUT ROWID;
CREATE INDEX model_blob_by_version ON model_blob (model, version);

CREATE TABLE model_version (
    model TEXT NOT NULL, version INTEGER NOT NULL, manifest TEXT NOT NULL, format TEXT NOT NULL,
    files INTEGER NOT NULL, size INTEGER NOT NULL, base INTEGER, metrics BLOB NOT NULL,
    origin BLOB, author TEXT NOT NULL, created INTEGER NOT NULL, learned INTEGER NOT NULL, counts_for TEXT, holdout_at INTEGER, holdout_note TEXT NOT NULL DEFAULT '',
    PRIMARY KEY (model, version)
) WITHOUT ROWID;
CREATE UNIQUE INDEX model_version_by_manifest ON model_version (model, manifest);
CREATE INDEX model_version_learned ON model_version (model, version) WHERE learned;
CREATE INDEX model_version_unscored ON model_version (model, version)
WHERE holdout_at IS NOT NULL AND holdout_note = '' AND NOT learned;

CREATE TABLE newest_date (
    workflow TEXT PRIMARY KEY, date INTEGER NOT NULL, run TEXT NOT NULL,
    has_failed INTEGER NOT NULL, success_date INTEGER NOT NULL, success_seq INTEGER NOT NULL
) STRICT, WITHOUT ROWID;

CREATE TABLE no_data (
    name TEXT NOT NULL, schedule TEXT NOT NULL, tick INTEGER NOT NULL, writer TEXT NOT NULL,
    task TEXT NOT NULL,
    PRIMARY KEY (name, schedule, tick, writer)
) STRICT, WITHOUT ROWID;

CREATE TABLE node_token (number INTEGER PRIMARY KEY, revision INTEGER NOT NULL, at INTEGER NOT NULL);

CREATE TABLE note (
    id INTEGER PRIMARY KEY, path TEXT NOT NULL, folder TEXT NOT NULL, kind TEXT NOT NULL,
    version INTEGER NOT NULL, revision INTEGER NOT NULL, hash TEXT NOT NULL, size INTEGER NOT NULL,
    created INTEGER NOT NULL, saved INTEGER NOT NULL, author TEXT NOT NULL, tag TEXT NOT NULL,
    deleted INTEGER
, origin INTEGER NOT NULL DEFAULT 0, executable INTEGER NOT NULL DEFAULT 0, is_earlier INTEGER NOT NULL DEFAULT 0);
CREATE INDEX note_by_folder ON note (folder, path) WHERE deleted IS NULL;
CREATE UNIQUE INDEX note_by_path ON note (path) WHERE deleted IS NULL;
CREATE INDEX note_deleted ON note (deleted, id) WHERE deleted IS NOT NULL;
CREATE INDEX note_deleted_by_path ON note (path, deleted) WHERE deleted IS NOT NULL;

CREATE TABLE note_piece (
    upload TEXT NOT NULL, number INTEGER NOT NULL, hash TEXT NOT NULL, size INTEGER NOT NULL,
    at INTEGER NOT NULL, PRIMARY KEY (upload, number)
) WITHOUT ROWID;

CREATE TABLE note_released (hash TEXT PRIMARY KEY, at INTEGER NOT NULL) WITHOUT ROWID;
CREATE INDEX note_released_by_time ON note_released (at, hash);

CREATE TABLE note_state (
    id INTEGER PRIMARY KEY, size INTEGER NOT NULL, revision INTEGER NOT NULL, at INTEGER NOT NULL
);

CREATE TABLE note_version (
    note INTEGER NOT NULL, version INTEGER NOT NULL, hash TEXT NOT NULL, size INTEGER NOT NULL,
    saved INTEGER NOT NULL, author TEXT NOT NULL, origin INTEGER NOT NULL DEFAULT 0, PRIMARY KEY (note, version)
) WITHOUT ROWID;
CREATE INDEX note_version_hash ON note_version (hash);

CREATE TABLE notification (
    id INTEGER PRIMARY KEY, channel TEXT NOT NULL, state TEXT NOT NULL, try INTEGER NOT NULL,
    epoch INTEGER NOT NULL, next INTEGER, waited INTEGER NOT NULL, repeated INTEGER NOT NULL,
    error TEXT NOT NULL, alerts INTEGER NOT NULL, test INTEGER NOT NULL, opened INTEGER NOT NULL,
    ended INTEGER
, parts TEXT NOT NULL DEFAULT '', partial INTEGER NOT NULL DEFAULT 0);
CREATE INDEX notification_by_channel ON notification (channel, id);
CREATE INDEX notification_by_end ON notification (ended, id) WHERE ended IS NOT NULL;
CREATE INDEX notification_open ON notification (channel, id) WHERE ended IS NULL;
CREATE INDEX notification_sent ON notification (channel, id) WHERE state = 'sent' AND test = 0;

CREATE TABLE open_date (
    schedule TEXT NOT NULL, tick INTEGER NOT NULL, last INTEGER NOT NULL, kind TEXT NOT NULL,
    run TEXT NOT NULL DEFAULT '', reason TEXT NOT NULL DEFAULT '', at INTEGER NOT NULL,
    failures INTEGER NOT NULL DEFAULT 0, per TEXT NOT NULL DEFAULT '',
    PRIMARY KEY (schedule, tick, last)
) STRICT, WITHOUT ROWID;

CREATE TABLE origin (
    run TEXT PRIMARY KEY, schedule TEXT NOT NULL DEFAULT '', owner TEXT NOT NULL DEFAULT '',
    idx INTEGER NOT NULL DEFAULT 0
) WITHOUT ROWID;
CREATE INDEX origin_by_owner ON origin (owner, idx, run) WHERE owner != '';
CREATE INDEX origin_by_schedule ON origin (schedule, run) WHERE schedule != '';

CREATE TABLE outcome (
    run TEXT NOT NULL, task INTEGER NOT NULL, attempt INTEGER NOT NULL,
    cause TEXT NOT NULL DEFAULT '', blamed INTEGER NOT NULL DEFAULT 0, usage BLOB, summary BLOB,
    files BLOB, hash TEXT,
    PRIMARY KEY (run, task, attempt)
);
CREATE INDEX outcome_by_hash ON outcome (hash) WHERE hash IS NOT NULL;

CREATE TABLE output (
    run TEXT NOT NULL, task INTEGER NOT NULL, encoding TEXT NOT NULL, data BLOB, blob TEXT,
    size INTEGER NOT NULL,
    PRIMARY KEY (run, task)
) WITHOUT ROWID;
CREATE INDEX output_blob ON output (blob) WHERE blob IS NOT NULL;

CREATE TABLE output_expiry (
    run TEXT NOT NULL, task INTEGER NOT NULL, due INTEGER NOT NULL,
    PRIMARY KEY (run, task)
) WITHOUT ROWID;
CREATE INDEX output_expiry_by_due ON output_expiry (due);

CREATE TABLE package_list (
    workflow TEXT NOT NULL, version INTEGER NOT NULL, list TEXT NOT NULL,
    PRIMARY KEY (workflow, version, list),
    FOREIGN KEY (workflow, version) REFERENCES workflow_version (name, version) ON DELETE CASCADE
) STRICT, WITHOUT ROWID;
CREATE INDEX package_list_by_list ON package_list (workflow, list);

CREATE TABLE package_refresh (
    workflow TEXT NOT NULL, generation INTEGER NOT NULL, PRIMARY KEY (workflow, generation)
) STRICT, WITHOUT ROWID;

CREATE TABLE package_resolution (
    workflow TEXT NOT NULL, generation INTEGER NOT NULL, list TEXT NOT NULL,
    requirements TEXT NOT NULL, platform TEXT NOT NULL, digest TEXT NOT NULL, model TEXT NOT NULL,
    worker TEXT NOT NULL, at INTEGER NOT NULL, grp TEXT NOT NULL,
    PRIMARY KEY (workflow, generation, list, requirements, platform, grp)
) STRICT, WITHOUT ROWID;
CREATE INDEX package_resolution_by_digest ON package_resolution (digest);

CREATE TABLE package_set (digest TEXT PRIMARY KEY, pins BLOB NOT NULL) STRICT, WITHOUT ROWID;

CREATE TABLE parked_driver (
    run TEXT PRIMARY KEY, token INTEGER NOT NULL, received INTEGER NOT NULL, keeps TEXT NOT NULL,
    state TEXT NOT NULL, resumes_at INTEGER, due INTEGER
) STRICT, WITHOUT ROWID;
CREATE INDEX parked_driver_by_due ON parked_driver (due) WHERE due IS NOT NULL;

CREATE TABLE partition_blob (
    content INTEGER NOT NULL, hash TEXT NOT NULL, PRIMARY KEY (content, hash)
) STRICT, WITHOUT ROWID;
CREATE INDEX partition_blob_by_hash ON partition_blob (hash);

CREATE TABLE partition_claim (
    run TEXT NOT NULL, idx INTEGER NOT NULL, name TEXT NOT NULL, part TEXT NOT NULL,
    trial TEXT NOT NULL, line TEXT NOT NULL, state TEXT NOT NULL, session INTEGER NOT NULL,
    n INTEGER NOT NULL,
    PRIMARY KEY (run, idx, name, part)
) STRICT, WITHOUT ROWID;
CREATE INDEX partition_claim_by_part ON partition_claim (name, trial, part, state);
CREATE INDEX partition_claim_held ON partition_claim (name, trial, line) WHERE state = 'held';

CREATE TABLE partition_content (
    id INTEGER PRIMARY KEY, name TEXT NOT NULL, path TEXT NOT NULL, hash TEXT NOT NULL,
    size INTEGER NOT NULL, files INTEGER NOT NULL, fingerprint BLOB NOT NULL, position TEXT NOT NULL
) STRICT;
CREATE INDEX partition_content_by_position ON partition_content (name, position);

CREATE TABLE partition_layer (
    name TEXT NOT NULL, line TEXT NOT NULL, version INTEGER NOT NULL, position INTEGER NOT NULL,
    base_line TEXT NOT NULL, base INTEGER NOT NULL,
    PRIMARY KEY (name, line, version, position)
) STRICT, WITHOUT ROWID;
CREATE INDEX partition_layer_by_base ON partition_layer (name, base_line, base);

CREATE TABLE partition_stage (
    id INTEGER PRIMARY KEY, name TEXT NOT NULL, key TEXT, at INTEGER NOT NULL, depth INTEGER,
    count INTEGER, UNIQUE (name, key)
) STRICT;

CREATE TABLE partition_staged (
    stage INTEGER NOT NULL, part TEXT NOT NULL, content INTEGER NOT NULL, PRIMARY KEY (stage, part)
) STRICT, WITHOUT ROWID;

CREATE TABLE partition_sweep (
    name TEXT NOT NULL, line TEXT NOT NULL, version INTEGER NOT NULL,
    PRIMARY KEY (name, line, version)
) STRICT, WITHOUT ROWID;

CREATE TABLE partition_unused (content INTEGER PRIMARY KEY) STRICT;

CREATE TABLE partition_view (
    run TEXT NOT NULL, idx INTEGER NOT NULL, name TEXT NOT NULL, viewpoint TEXT NOT NULL,
    PRIMARY KEY (run, idx, name)
) STRICT, WITHOUT ROWID;

CREATE TABLE partition_write (
    name TEXT NOT NULL, line TEXT NOT NULL, part TEXT NOT NULL, position INTEGER NOT NULL,
    date INTEGER NOT NULL, workflow TEXT NOT NULL, schedule TEXT NOT NULL, via TEXT NOT NULL,
    replaces INTEGER NOT NULL, params TEXT NOT NULL, top TEXT NOT NULL, content INTEGER NOT NULL,
    since INTEGER NOT NULL, version INTEGER NOT NULL, lag INTEGER NOT NULL,
    PRIMARY KEY (name, line, part, position)
) STRICT, WITHOUT ROWID;
CREATE INDEX partition_write_by_content ON partition_write (content) WHERE content > 0;
CREATE INDEX partition_write_by_date ON partition_write (workflow, date, name, via);

CREATE TABLE partitioned_version (
    name TEXT NOT NULL, line TEXT NOT NULL, version INTEGER NOT NULL, depth INTEGER NOT NULL,
    count INTEGER NOT NULL, since INTEGER NOT NULL,
    PRIMARY KEY (name, line, version)
) STRICT, WITHOUT ROWID;

CREATE TABLE passing (run TEXT PRIMARY KEY, reached INTEGER NOT NULL) WITHOUT ROWID;

CREATE TABLE pattern_shape (
    name TEXT NOT NULL, shape TEXT NOT NULL, PRIMARY KEY (name, shape)
) STRICT, WITHOUT ROWID;

CREATE TABLE period_name (
    workflow TEXT NOT NULL, task TEXT NOT NULL, PRIMARY KEY (workflow, task)
) STRICT, WITHOUT ROWID;

CREATE TABLE period_run (
    name TEXT NOT NULL, quarter INTEGER NOT NULL, tick INTEGER NOT NULL, run TEXT NOT NULL,
    state TEXT NOT NULL, revision INTEGER NOT NULL, stamp INTEGER NOT NULL DEFAULT 0,
    PRIMARY KEY (name, quarter)
) STRICT, WITHOUT ROWID;

CREATE TABLE person (
    name TEXT PRIMARY KEY, stamp INTEGER NOT NULL, created INTEGER NOT NULL,
    can_login INTEGER NOT NULL, password BLOB, password_key TEXT,
    issuer TEXT NOT NULL DEFAULT '', subject TEXT NOT NULL DEFAULT '',
    groups TEXT NOT NULL DEFAULT '[]', last_login INTEGER, disabled INTEGER NOT NULL DEFAULT 0
) WITHOUT ROWID;
CREATE UNIQUE INDEX person_by_identity ON person (issuer, subject) WHERE issuer <> '';

CREATE TABLE pool (
    name TEXT PRIMARY KEY, places INTEGER NOT NULL, used INTEGER NOT NULL,
    changed INTEGER NOT NULL, author TEXT NOT NULL
, rate TEXT NOT NULL DEFAULT '', started INTEGER NOT NULL DEFAULT 0) WITHOUT ROWID;

CREATE TABLE pool_version (
    pool TEXT NOT NULL, workflow TEXT NOT NULL, version INTEGER NOT NULL, batched TEXT NOT NULL DEFAULT '',
    PRIMARY KEY (pool, workflow, version)
) WITHOUT ROWID;

CREATE TABLE promotion (
    model TEXT NOT NULL, version INTEGER NOT NULL, at INTEGER NOT NULL, alias TEXT NOT NULL,
    author TEXT NOT NULL, PRIMARY KEY (model, version, at, alias),
    FOREIGN KEY (model, version) REFERENCES model_version (model, version) ON DELETE CASCADE
) STRICT, WITHOUT ROWID;

CREATE TABLE pruned_workflow (
    workflow TEXT PRIMARY KEY, version INTEGER NOT NULL, source TEXT NOT NULL,
    number INTEGER NOT NULL, at INTEGER NOT NULL
) STRICT, WITHOUT ROWID;

CREATE TABLE quota (
    pattern TEXT PRIMARY KEY, slots INTEGER, gpus INTEGER, priority INTEGER
) WITHOUT ROWID;

CREATE TABLE repair (
    id TEXT PRIMARY KEY REFERENCES backfill (id) ON DELETE CASCADE, scope BLOB NOT NULL,
    is_open INTEGER NOT NULL, until INTEGER NOT NULL
) STRICT;

CREATE TABLE repair_date (
    repair TEXT NOT NULL REFERENCES backfill (id) ON DELETE CASCADE, schedule TEXT NOT NULL,
    tick INTEGER NOT NULL, run TEXT NOT NULL, state TEXT NOT NULL, runs INTEGER NOT NULL,
    was TEXT NOT NULL, reason TEXT NOT NULL, at INTEGER NOT NULL,
    PRIMARY KEY (repair, schedule, tick)
) STRICT, WITHOUT ROWID;
CREATE INDEX repair_date_by_date ON repair_date (schedule, tick);
CREATE INDEX repair_date_by_run ON repair_date (run);

CREATE TABLE replaced_version (
    name TEXT NOT NULL, line TEXT NOT NULL, version INTEGER NOT NULL, schedule TEXT NOT NULL,
    via TEXT NOT NULL,
    PRIMARY KEY (name, line, version)
) STRICT, WITHOUT ROWID;

CREATE TABLE replica (
    service TEXT NOT NULL, run TEXT NOT NULL, version INTEGER NOT NULL, outdated INTEGER NOT NULL,
    stopping INTEGER, leaving INTEGER, ends_for TEXT, PRIMARY KEY (service, run)
) WITHOUT ROWID;

CREATE TABLE rerun (
    run TEXT PRIMARY KEY, source TEXT NOT NULL, selection TEXT NOT NULL
) WITHOUT ROWID;
CREATE INDEX rerun_by_source ON rerun (source);

CREATE TABLE rerun_child (
    run TEXT NOT NULL, idx INTEGER NOT NULL, source TEXT NOT NULL, selection TEXT NOT NULL,
    PRIMARY KEY (run, idx)
) WITHOUT ROWID;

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

CREATE TABLE reserved_group (
    name TEXT NOT NULL, pattern TEXT NOT NULL, author TEXT NOT NULL, created INTEGER NOT NULL,
    PRIMARY KEY (name, pattern)
) WITHOUT ROWID;

CREATE TABLE restart (
    run TEXT NOT NULL, idx INTEGER NOT NULL, since INTEGER NOT NULL, memory INTEGER NOT NULL,
    folder TEXT NOT NULL, checkpoints TEXT NOT NULL, members TEXT NOT NULL, blamed BLOB,
    setbacks INTEGER NOT NULL DEFAULT 0,
    PRIMARY KEY (run, idx)
) WITHOUT ROWID;

CREATE TABLE restore (
    id INTEGER PRIMARY KEY, revision INTEGER NOT NULL, started INTEGER, holds INTEGER NOT NULL
);

CREATE TABLE restored_backfill (id TEXT PRIMARY KEY) WITHOUT ROWID;

CREATE TABLE restored_schedule (name TEXT PRIMARY KEY, first INTEGER NOT NULL) WITHOUT ROWID;

CREATE TABLE result_list (
    hash TEXT NOT NULL, run TEXT NOT NULL, task INTEGER NOT NULL,
    PRIMARY KEY (hash, run, task)
) WITHOUT ROWID;

CREATE TABLE run (
    id TEXT PRIMARY KEY, seq INTEGER NOT NULL, workflow TEXT NOT NULL, version INTEGER NOT NULL,
    state TEXT NOT NULL, reason TEXT NOT NULL, params BLOB NOT NULL, request TEXT NOT NULL,
    priority INTEGER NOT NULL, tick INTEGER NOT NULL,
    created INTEGER NOT NULL, started INTEGER, ended INTEGER,
    tasks INTEGER NOT NULL, remaining INTEGER NOT NULL, failed INTEGER NOT NULL,
    round INTEGER NOT NULL, expires INTEGER, expired INTEGER NOT NULL,
    alone INTEGER NOT NULL DEFAULT 0
, ruled INTEGER NOT NULL DEFAULT 0, hard INTEGER NOT NULL DEFAULT 0, edits INTEGER NOT NULL DEFAULT 0, open_rounds INTEGER NOT NULL DEFAULT 0, is_earlier INTEGER NOT NULL DEFAULT 0) WITHOUT ROWID;
CREATE INDEX run_by_end ON run (ended) WHERE ended IS NOT NULL;
CREATE UNIQUE INDEX run_by_seq ON run (seq);
CREATE INDEX run_by_state ON run (state, seq);
CREATE INDEX run_by_workflow ON run (workflow, seq);
CREATE INDEX run_by_workflow_state ON run (workflow, state, seq);
CREATE INDEX run_queued ON run (workflow, priority DESC, seq) WHERE state = 'QUEUED';

CREATE TABLE run_author (
    run TEXT NOT NULL REFERENCES run (id) ON DELETE CASCADE, who TEXT NOT NULL, user TEXT NOT NULL,
    sender TEXT NOT NULL, PRIMARY KEY (run, who, sender)
) WITHOUT ROWID;

CREATE TABLE run_callee (
    run TEXT NOT NULL, callee TEXT NOT NULL, callee_version INTEGER NOT NULL,
    is_replaced INTEGER NOT NULL,
    PRIMARY KEY (run, callee)
) STRICT, WITHOUT ROWID;
CREATE INDEX run_callee_by_callee ON run_callee (callee, callee_version);

CREATE TABLE run_coverage (
    run TEXT PRIMARY KEY, schedule TEXT NOT NULL, start INTEGER, covered INTEGER
) STRICT, WITHOUT ROWID;

CREATE TABLE run_deadline (
    run TEXT PRIMARY KEY, due INTEGER, late TEXT NOT NULL
) WITHOUT ROWID;
CREATE INDEX run_deadline_due ON run_deadline (due, run) WHERE due IS NOT NULL;

CREATE TABLE run_link (
    run TEXT NOT NULL, via TEXT NOT NULL, used TEXT NOT NULL, first INTEGER NOT NULL,
    last INTEGER NOT NULL, seen INTEGER NOT NULL, open TEXT NOT NULL,
    PRIMARY KEY (run, via, used, first)
) STRICT, WITHOUT ROWID;
CREATE INDEX run_link_of_pattern ON run_link (first) WHERE used GLOB '#*[*]*';
CREATE INDEX run_link_of_range ON run_link (used, last) WHERE last > first;
CREATE INDEX run_link_of_tick ON run_link (used, first) WHERE last = first;
CREATE INDEX run_link_open ON run_link (open) WHERE open != '';

CREATE TABLE run_model (
    run TEXT NOT NULL, task INTEGER NOT NULL, model TEXT NOT NULL, version INTEGER NOT NULL,
    PRIMARY KEY (run, task)
) WITHOUT ROWID;
CREATE INDEX run_model_by_version ON run_model (model, version);

CREATE TABLE run_note (
    run TEXT NOT NULL, task INTEGER NOT NULL, version INTEGER NOT NULL, hash TEXT NOT NULL,
    size INTEGER NOT NULL, author TEXT NOT NULL DEFAULT '', PRIMARY KEY (run, task)
) WITHOUT ROWID;
CREATE INDEX run_note_hash ON run_note (hash);

CREATE TABLE run_read (
    run TEXT NOT NULL REFERENCES run (id) ON DELETE CASCADE, source TEXT NOT NULL,
    task TEXT NOT NULL, PRIMARY KEY (run, source, task)
) STRICT, WITHOUT ROWID;

CREATE TABLE run_tick (
    run TEXT PRIMARY KEY, workflow TEXT NOT NULL, tick INTEGER NOT NULL,
    schedule TEXT NOT NULL DEFAULT '', backfill TEXT NOT NULL DEFAULT ''
) WITHOUT ROWID;
CREATE INDEX run_tick_by_tick ON run_tick (workflow, tick, run);

CREATE TABLE run_warning (
    run TEXT NOT NULL, number INTEGER NOT NULL, task INTEGER NOT NULL, label TEXT NOT NULL,
    attempt INTEGER NOT NULL, text TEXT NOT NULL, count INTEGER NOT NULL,
    PRIMARY KEY (run, number)
) WITHOUT ROWID;

CREATE TABLE run_window (
    run TEXT PRIMARY KEY, tz TEXT NOT NULL, start INTEGER, schedule TEXT NOT NULL
) WITHOUT ROWID;

CREATE TABLE schedule (
    workflow TEXT PRIMARY KEY, version INTEGER NOT NULL, paused INTEGER NOT NULL, paused_by TEXT NOT NULL,
    next_tick INTEGER, since INTEGER
, paused_until INTEGER, with_project INTEGER NOT NULL DEFAULT 0) WITHOUT ROWID;

CREATE TABLE served (
    service TEXT NOT NULL, n INTEGER NOT NULL, model TEXT NOT NULL, version INTEGER NOT NULL,
    alias TEXT NOT NULL, canary INTEGER NOT NULL, revision INTEGER NOT NULL,
    began INTEGER NOT NULL, ended INTEGER,
    PRIMARY KEY (service, n)
) STRICT, WITHOUT ROWID;
CREATE INDEX served_by_version ON served (model, version);
CREATE INDEX served_now ON served (service) WHERE ended IS NULL;

CREATE TABLE service (
    name TEXT PRIMARY KEY, version INTEGER NOT NULL, first INTEGER NOT NULL, live INTEGER NOT NULL,
    replicas INTEGER NOT NULL, stopped INTEGER NOT NULL, updating INTEGER NOT NULL,
    failing INTEGER NOT NULL, token_number INTEGER NOT NULL, applied_at INTEGER NOT NULL
, step INTEGER NOT NULL DEFAULT 0, step_since INTEGER NOT NULL DEFAULT 0, paused INTEGER NOT NULL DEFAULT 0, rejected TEXT, follows INTEGER NOT NULL DEFAULT 0, scaled_for TEXT, errors TEXT, preflight TEXT NOT NULL DEFAULT '', embeds INTEGER NOT NULL DEFAULT 0) WITHOUT ROWID;

CREATE TABLE service_event (
    service TEXT NOT NULL, revision INTEGER NOT NULL, at INTEGER NOT NULL, data BLOB NOT NULL,
    PRIMARY KEY (service, revision)
) WITHOUT ROWID;

CREATE TABLE service_failure (
    service TEXT PRIMARY KEY, times INTEGER NOT NULL, crashed INTEGER NOT NULL
) WITHOUT ROWID;

CREATE TABLE service_probation (
    service TEXT NOT NULL, version INTEGER NOT NULL, previous INTEGER NOT NULL, is_repeated INTEGER NOT NULL DEFAULT 0,
    PRIMARY KEY (service, version)
) STRICT, WITHOUT ROWID;

CREATE TABLE service_run (
    run TEXT PRIMARY KEY, service TEXT NOT NULL, version INTEGER NOT NULL
) WITHOUT ROWID;
CREATE INDEX service_run_by_version ON service_run (service, version);

CREATE TABLE service_withdrawn (
    service TEXT NOT NULL, version INTEGER NOT NULL, at INTEGER, author TEXT, restored INTEGER,
    change TEXT, file TEXT, refused INTEGER, PRIMARY KEY (service, version)
) WITHOUT ROWID;

CREATE TABLE session (
    id INTEGER PRIMARY KEY, name TEXT NOT NULL, instance TEXT NOT NULL, machine TEXT NOT NULL,
    boot TEXT NOT NULL, folder TEXT NOT NULL, grp TEXT NOT NULL, slots INTEGER NOT NULL,
    busy INTEGER NOT NULL, next_n INTEGER NOT NULL, opened INTEGER NOT NULL,
    registered INTEGER NOT NULL, silent INTEGER, draining INTEGER NOT NULL,
    leased INTEGER NOT NULL, ended INTEGER, reason TEXT NOT NULL
, endpoints INTEGER NOT NULL DEFAULT 0, memory INTEGER NOT NULL DEFAULT 0, processors INTEGER NOT NULL DEFAULT 0, running_endpoints INTEGER NOT NULL DEFAULT 0, draining_since INTEGER, available_since INTEGER NOT NULL DEFAULT 0, leaving INTEGER NOT NULL DEFAULT 0, forgotten INTEGER NOT NULL DEFAULT 0);
CREATE INDEX session_by_name ON session (name, id);
CREATE INDEX session_listed ON session (name, id) WHERE forgotten = 0;
CREATE INDEX session_live ON session (name) WHERE ended IS NULL;

CREATE TABLE source (
    name TEXT PRIMARY KEY, number INTEGER NOT NULL, commit_id TEXT NOT NULL, committed_at INTEGER
, earlier TEXT NOT NULL DEFAULT '') WITHOUT ROWID;

CREATE TABLE source_history (
    source TEXT NOT NULL, number INTEGER NOT NULL, state BLOB NOT NULL, gone TEXT NOT NULL DEFAULT '', PRIMARY KEY (source, number)
) STRICT, WITHOUT ROWID;

CREATE TABLE source_member (
    workflow TEXT PRIMARY KEY, source TEXT NOT NULL, file TEXT NOT NULL, paused INTEGER NOT NULL
) WITHOUT ROWID;
CREATE INDEX source_member_by_source ON source_member (source, workflow);

CREATE TABLE source_pool (
    pool TEXT NOT NULL REFERENCES pool (name) ON DELETE CASCADE, source TEXT NOT NULL,
    PRIMARY KEY (pool, source)
) WITHOUT ROWID;

CREATE TABLE source_rule (
    source TEXT NOT NULL, rule INTEGER NOT NULL, PRIMARY KEY (source, rule)
) WITHOUT ROWID;

CREATE TABLE staged_part (
    id TEXT NOT NULL,
    number INTEGER NOT NULL,
    at INTEGER NOT NULL,
    data BLOB NOT NULL,
    PRIMARY KEY (id, number)
) STRICT;

CREATE TABLE started_run (run TEXT PRIMARY KEY, sender TEXT NOT NULL) WITHOUT ROWID;
CREATE INDEX started_run_by_sender ON started_run (sender);

CREATE TABLE sub_run (
    run TEXT NOT NULL, idx INTEGER NOT NULL, child TEXT NOT NULL, due INTEGER,
    late INTEGER NOT NULL DEFAULT 0,
    PRIMARY KEY (run, idx)
) WITHOUT ROWID;
CREATE INDEX sub_run_by_due ON sub_run (due) WHERE due IS NOT NULL;

CREATE TABLE task_run (
    run TEXT NOT NULL, idx INTEGER NOT NULL, state TEXT NOT NULL, reason TEXT NOT NULL,
    attempt INTEGER NOT NULL, failures INTEGER NOT NULL, lost INTEGER NOT NULL,
    waits INTEGER NOT NULL, due INTEGER, started INTEGER, ended INTEGER, mark TEXT NOT NULL DEFAULT '',
    PRIMARY KEY (run, idx)
) WITHOUT ROWID;

CREATE TABLE task_selectors (
    run TEXT NOT NULL, idx INTEGER NOT NULL, selectors BLOB NOT NULL, PRIMARY KEY (run, idx)
) STRICT;

CREATE TABLE tick (
    workflow TEXT NOT NULL, tick INTEGER NOT NULL, last INTEGER NOT NULL, count INTEGER NOT NULL,
    outcome TEXT NOT NULL, run TEXT NOT NULL, reason TEXT NOT NULL, at INTEGER NOT NULL,
    PRIMARY KEY (workflow, tick)
) WITHOUT ROWID;
CREATE INDEX tick_by_time ON tick (at);

CREATE TABLE tick_link (
    name TEXT NOT NULL, tick INTEGER NOT NULL, schedule TEXT NOT NULL, via TEXT NOT NULL,
    used TEXT NOT NULL, first INTEGER NOT NULL, last INTEGER NOT NULL, stale INTEGER NOT NULL,
    PRIMARY KEY (name, tick, schedule, via, used, first)
) STRICT, WITHOUT ROWID;
CREATE INDEX tick_link_of_pattern ON tick_link (first) WHERE used GLOB '#*[*]*';
CREATE INDEX tick_link_of_range ON tick_link (used, last, stale) WHERE last > first;
CREATE INDEX tick_link_of_tick ON tick_link (used, first, last, stale) WHERE last = first;
CREATE INDEX tick_link_stale ON tick_link (schedule, tick, last) WHERE stale > 0;

CREATE TABLE tick_reader (
    workflow TEXT PRIMARY KEY, grain INTEGER NOT NULL, has_window INTEGER NOT NULL
) STRICT, WITHOUT ROWID;

CREATE TABLE tick_version (
    used TEXT NOT NULL, date INTEGER NOT NULL, schedule TEXT NOT NULL, name TEXT NOT NULL,
    version INTEGER NOT NULL, workflow TEXT NOT NULL, tick INTEGER NOT NULL, top TEXT NOT NULL,
    is_late INTEGER NOT NULL, run TEXT NOT NULL, before_reload INTEGER,
    PRIMARY KEY (used, date, schedule, name, workflow)
) STRICT, WITHOUT ROWID;
CREATE INDEX tick_version_by_version ON tick_version (name, version);

CREATE TABLE tick_window (
    schedule TEXT NOT NULL, tick INTEGER NOT NULL, workflow TEXT NOT NULL, version INTEGER NOT NULL,
    start INTEGER, was_due INTEGER NOT NULL DEFAULT 0, loaded_from INTEGER, reach INTEGER,
    has_caught_up INTEGER NOT NULL DEFAULT 0,
    PRIMARY KEY (schedule, tick)
) STRICT, WITHOUT ROWID;
CREATE INDEX tick_window_caught_up ON tick_window (schedule, tick, loaded_from) WHERE has_caught_up;
CREATE INDEX tick_window_reach ON tick_window (schedule, tick, reach) WHERE reach IS NOT NULL;

CREATE TABLE topic_event (
    revision INTEGER PRIMARY KEY, topic TEXT NOT NULL, at INTEGER NOT NULL, data BLOB NOT NULL
, request BLOB NOT NULL DEFAULT x'', sender TEXT NOT NULL DEFAULT '', is_charged INTEGER NOT NULL DEFAULT 1);

CREATE TABLE topic_key (
    topic TEXT NOT NULL, key TEXT NOT NULL, event INTEGER NOT NULL, at INTEGER NOT NULL,
    PRIMARY KEY (topic, key)
) WITHOUT ROWID;
CREATE INDEX topic_key_by_time ON topic_key (at);

CREATE TABLE topic_log (
    revision INTEGER PRIMARY KEY, topic TEXT NOT NULL, at INTEGER NOT NULL, data BLOB NOT NULL
);
CREATE INDEX topic_log_by_topic ON topic_log (topic, revision);

CREATE TABLE topic_schedule (schedule TEXT PRIMARY KEY, topic TEXT NOT NULL) WITHOUT ROWID;
CREATE INDEX topic_schedule_by_topic ON topic_schedule (topic, schedule);

CREATE TABLE trial_effect (id TEXT PRIMARY KEY, trial TEXT NOT NULL) STRICT, WITHOUT ROWID;

CREATE TABLE trial_event (event INTEGER PRIMARY KEY, trial TEXT NOT NULL) STRICT;

CREATE TABLE trial_run (run TEXT PRIMARY KEY, trial TEXT NOT NULL) STRICT, WITHOUT ROWID;
CREATE INDEX trial_run_by_trial ON trial_run (trial);

CREATE TABLE unlinked (below INTEGER PRIMARY KEY) STRICT;

CREATE TABLE vault_for_all (name TEXT PRIMARY KEY) WITHOUT ROWID;

CREATE TABLE vault_item (
    name TEXT NOT NULL, scope TEXT NOT NULL, kind TEXT NOT NULL, fields BLOB NOT NULL,
    key TEXT NOT NULL, sealed BLOB NOT NULL, stamp INTEGER NOT NULL, changed INTEGER NOT NULL,
    author TEXT NOT NULL, PRIMARY KEY (name, scope)
) WITHOUT ROWID;

CREATE TABLE vault_key (
    id TEXT NOT NULL, root TEXT NOT NULL, wrapped BLOB NOT NULL, number INTEGER NOT NULL,
    created INTEGER NOT NULL, PRIMARY KEY (id, root)
) WITHOUT ROWID;

CREATE TABLE vault_key_backup (
    id TEXT PRIMARY KEY, taken INTEGER NOT NULL, author TEXT NOT NULL
) WITHOUT ROWID;

CREATE TABLE version_author (
    workflow TEXT NOT NULL, version INTEGER NOT NULL, who TEXT NOT NULL,
    PRIMARY KEY (workflow, version),
    FOREIGN KEY (workflow, version) REFERENCES workflow_version (name, version) ON DELETE CASCADE
) WITHOUT ROWID;

CREATE TABLE version_callee (
    workflow TEXT NOT NULL, version INTEGER NOT NULL, callee TEXT NOT NULL,
    callee_version INTEGER NOT NULL, newest INTEGER NOT NULL,
    PRIMARY KEY (workflow, version, callee),
    FOREIGN KEY (workflow, version) REFERENCES workflow_version (name, version) ON DELETE CASCADE
) STRICT, WITHOUT ROWID;
CREATE INDEX version_callee_by_callee ON version_callee (callee, callee_version);

CREATE TABLE version_dates (
    workflow TEXT NOT NULL, version INTEGER NOT NULL, hash TEXT NOT NULL,
    PRIMARY KEY (workflow, version),
    FOREIGN KEY (workflow, version) REFERENCES workflow_version (name, version) ON DELETE CASCADE
) STRICT, WITHOUT ROWID;
CREATE INDEX version_dates_by_hash ON version_dates (hash);

CREATE TABLE version_origin (
    workflow TEXT NOT NULL, version INTEGER NOT NULL, source TEXT NOT NULL, file TEXT NOT NULL,
    commit_id TEXT NOT NULL, branch TEXT NOT NULL, author TEXT NOT NULL, message TEXT NOT NULL,
    committed_at INTEGER, dirty INTEGER NOT NULL, restored INTEGER,
    PRIMARY KEY (workflow, version),
    FOREIGN KEY (workflow, version) REFERENCES workflow_version (name, version) ON DELETE CASCADE
) WITHOUT ROWID;

CREATE TABLE version_scope (
    workflow TEXT NOT NULL, version INTEGER NOT NULL, pattern TEXT NOT NULL, user TEXT NOT NULL, is_trusted INTEGER NOT NULL DEFAULT 0, has_all_keys INTEGER NOT NULL DEFAULT 0,
    PRIMARY KEY (workflow, version),
    FOREIGN KEY (workflow, version) REFERENCES workflow_version (name, version) ON DELETE CASCADE
) WITHOUT ROWID;

CREATE TABLE work (
    run TEXT NOT NULL, idx INTEGER NOT NULL, opened INTEGER NOT NULL, kind TEXT NOT NULL,
    due INTEGER, reason TEXT NOT NULL,
    PRIMARY KEY (run, idx)
) WITHOUT ROWID;
CREATE INDEX work_for_dates ON work (run) WHERE kind = 'wait' AND reason GLOB 'to read *';

CREATE TABLE worker_key (
    name TEXT PRIMARY KEY, key TEXT NOT NULL, token TEXT NOT NULL, at INTEGER NOT NULL
) WITHOUT ROWID;

CREATE TABLE worker_size (
    grp TEXT PRIMARY KEY, size BLOB NOT NULL, at INTEGER NOT NULL
) WITHOUT ROWID;

CREATE TABLE workflow (
    name TEXT PRIMARY KEY, version INTEGER NOT NULL, paused INTEGER NOT NULL,
    deleted INTEGER NOT NULL, applied_at INTEGER NOT NULL
, numbered INTEGER NOT NULL DEFAULT 0, has_endpoint INTEGER NOT NULL DEFAULT 0, paused_until INTEGER, is_earlier INTEGER NOT NULL DEFAULT 0) WITHOUT ROWID;

CREATE TABLE workflow_deletion (
    workflow TEXT PRIMARY KEY, version INTEGER NOT NULL, at INTEGER NOT NULL
) WITHOUT ROWID;

CREATE TABLE workflow_label (
    kind TEXT NOT NULL, label TEXT NOT NULL, workflow TEXT NOT NULL,
    PRIMARY KEY (kind, label, workflow)
) WITHOUT ROWID;
CREATE INDEX workflow_label_by_workflow ON workflow_label (workflow, kind, label);

CREATE TABLE "workflow_version" (
    name TEXT NOT NULL,
    version INTEGER NOT NULL,
    bundle TEXT,
    applied_at INTEGER NOT NULL,
    trial INTEGER NOT NULL DEFAULT 0,
    content BLOB NOT NULL,
    PRIMARY KEY (name, version)
);
CREATE INDEX workflow_version_bundle ON workflow_version (bundle) WHERE bundle IS NOT NULL;
