-- The ledger's tables at the newest apply version. This file is kept by hand, and no node reads it.
-- A test checks that it creates the same as the scripts in src/grampus/ledger/migrations/.
--
-- Only the code in a table's owner writes it, which `make lint` checks. All code may read it.
-- Times are milliseconds since 1970, and durations are milliseconds. A revision is the number of an
-- event, and a tick is the time for which a schedule plans a run. A blob is known by its hash.

-- Accepted times in which a workflow has no planned ticks. They have no time zone, and are written
-- as if the clock of a waiting run showed UTC.
-- Owner: ledger/dates/
CREATE TABLE accepted_time (
    workflow TEXT NOT NULL,            -- The name of the workflow.
    last INTEGER NOT NULL,             -- The end of the time.
    first INTEGER NOT NULL,            -- Its beginning.
    revision INTEGER NOT NULL,         -- The revision at which it was accepted.
    at INTEGER NOT NULL,               -- When it was accepted.
    PRIMARY KEY (workflow, last, first)
) STRICT, WITHOUT ROWID;

-- The roles that users and groups have.
-- Owner: ledger/access/
CREATE TABLE access (
    who TEXT NOT NULL,                 -- The name of a user, or `group:NAME`.
    pattern TEXT NOT NULL,             -- The names that the role applies to.
    role TEXT NOT NULL,                -- The role, such as `author`.
    PRIMARY KEY (who, pattern)
) WITHOUT ROWID;
CREATE INDEX access_of_authors ON access (pattern) WHERE role = 'author';

-- The last ending that an Airflow task or element has declared.
-- Owner: ledger/runs/
CREATE TABLE airflow_ending (
    run TEXT NOT NULL,                 -- The ID of the run.
    idx INTEGER NOT NULL,              -- The index of the task or element.
    attempt INTEGER NOT NULL,          -- The attempt for which it counts; 0 if a rerun copied it.
    state TEXT NOT NULL,               -- How the attempt ends.
    reason TEXT NOT NULL,              -- Why.
    lengths BLOB NOT NULL,             -- The lengths for mapped tasks, as JSON.
    due INTEGER NOT NULL,              -- When a sensor checks next.
    round INTEGER NOT NULL,            -- With `failures`, it identifies the try.
    failures INTEGER NOT NULL,         -- See `round`.
    looks INTEGER NOT NULL,            -- The number of attempts of that try.
    saved TEXT NOT NULL,               -- What the attempt saved for the next one.
    PRIMARY KEY (run, idx)
) WITHOUT ROWID;

-- Where each project's Airflow home is.
-- Owner: ledger/homes/
CREATE TABLE airflow_home (
    name TEXT PRIMARY KEY,             -- A project, or the folder of a trial's home.
    number INTEGER NOT NULL,           -- How many homes it has had.
    deleted INTEGER NOT NULL,          -- The homes up to this number went with their project.
    disk TEXT NOT NULL,                -- The ID of a checkpoint directory; '' after the deletion.
    worker TEXT NOT NULL,              -- The worker on which it was placed.
    is_local INTEGER NOT NULL,         -- 1 if it is in the worker's data folder.
    first_run TEXT NOT NULL            -- The run for which it was placed.
) STRICT, WITHOUT ROWID;

-- The runs of other DAGs that a task has looked at.
-- Owner: ledger/runs/
CREATE TABLE airflow_input (
    run TEXT NOT NULL,                 -- The run of the reader.
    reader TEXT NOT NULL,              -- The task that looked.
    workflow TEXT NOT NULL,            -- The other DAG.
    tick INTEGER NOT NULL,             -- The tick of its run.
    task TEXT NOT NULL,                -- The task that was looked at; '' for the whole run.
    PRIMARY KEY (run, reader, workflow, tick, task)
) WITHOUT ROWID;
CREATE INDEX airflow_input_by_tick ON airflow_input (workflow, tick);

-- The last tick of each DAG's schedule that has had its run, here or in Airflow.
-- Owner: ledger/runs/
CREATE TABLE airflow_last_run (
    workflow TEXT PRIMARY KEY,         -- The name of the workflow.
    tick INTEGER NOT NULL,             -- That tick.
    params BLOB NOT NULL               -- The params of its run.
) WITHOUT ROWID;

-- Airflow's names for the runs that a user or an asset has started.
-- Owner: ledger/airflow/
CREATE TABLE airflow_run (
    run TEXT PRIMARY KEY REFERENCES run (id) ON DELETE CASCADE, -- The ID of the run.
    workflow TEXT NOT NULL,            -- The name of the workflow.
    run_id TEXT NOT NULL,              -- Airflow's ID of the run.
    logical_date INTEGER,              -- Its logical date; NULL without one.
    tick INTEGER,                      -- The tick with the same logical date, or NULL.
    resets TEXT NOT NULL               -- The run that it replaces, or ''.
) WITHOUT ROWID;
CREATE INDEX airflow_run_by_date ON airflow_run (workflow, logical_date);
CREATE INDEX airflow_run_by_id ON airflow_run (workflow, run_id);
CREATE INDEX airflow_run_by_reset ON airflow_run (resets) WHERE resets != '';
CREATE INDEX airflow_run_by_tick ON airflow_run (workflow, tick) WHERE tick IS NOT NULL;

-- The tasks that a branch skips if its attempt succeeds.
-- Owner: ledger/runs/
CREATE TABLE airflow_skip (
    run TEXT NOT NULL,                 -- The ID of the run.
    idx INTEGER NOT NULL,              -- The task that is skipped.
    branch INTEGER NOT NULL,           -- The task or element that branches.
    attempt INTEGER NOT NULL,          -- Its attempt; 0 if a rerun copied the row.
    PRIMARY KEY (run, idx, branch)
) WITHOUT ROWID;

-- A try of an Airflow task that goes on in further attempts.
-- Owner: ledger/runs/
CREATE TABLE airflow_wait (
    run TEXT NOT NULL REFERENCES run (id) ON DELETE CASCADE, -- The ID of the run.
    idx INTEGER NOT NULL,              -- The index of the task or element.
    phase TEXT NOT NULL,               -- The phase of the live or next attempt.
    holds TEXT NOT NULL,               -- What that attempt holds, separated by spaces.
    attempt INTEGER NOT NULL,          -- The attempt that sent `hand_over`.
    crashes INTEGER NOT NULL,          -- The attempts that have failed since then.
    hand_over BLOB NOT NULL,           -- The last `HandOver`, as JSON.
    key TEXT NOT NULL,                 -- The vault key that opens `sealed`.
    sealed BLOB NOT NULL,              -- The encrypted state of the try.
    PRIMARY KEY (run, idx)
) WITHOUT ROWID;

-- Alerts, with one row for each event and channel.
-- Owner: ledger/alerts/
CREATE TABLE alert (
    revision INTEGER PRIMARY KEY,      -- The revision of the event `alert.raised`.
    channel TEXT NOT NULL,             -- The connection that gets it.
    event TEXT NOT NULL,               -- The kind of alert.
    workflow TEXT NOT NULL,            -- The workflow that it is about, or ''.
    run TEXT NOT NULL,                 -- The run, or ''.
    task TEXT NOT NULL,                -- The task, or ''.
    text TEXT NOT NULL,                -- The message.
    at INTEGER NOT NULL,               -- When it was raised.
    duration INTEGER,                  -- Of the run, or since the first failure; otherwise NULL.
    notification INTEGER,              -- Its notification; NULL while it waits for one.
    subject TEXT NOT NULL DEFAULT '',  -- What it is about (`subjects.py`); '' if it decides `failing`.
    chain TEXT NOT NULL DEFAULT ''     -- The earlier alerts that led to it (`chains.py`).
);
CREATE INDEX alert_by_notification ON alert (notification, revision)
    WHERE notification IS NOT NULL;
CREATE INDEX alert_waiting ON alert (channel, revision) WHERE notification IS NULL;

-- The channels that have had alerts.
-- Owner: ledger/alerts/
CREATE TABLE alert_channel (
    name TEXT PRIMARY KEY,             -- The name of the connection.
    waiting INTEGER NOT NULL,          -- How many alerts wait for a notification.
    omitted INTEGER NOT NULL,          -- How many more were only counted.
    opened INTEGER NOT NULL,           -- When the newest notification was made, or 0.
    streak INTEGER NOT NULL            -- How many before it followed each other closely.
) WITHOUT ROWID;

-- What alerts have led to, so that loops can be stopped.
-- Owner: ledger/alerts/
CREATE TABLE alert_effect (
    id TEXT PRIMARY KEY,               -- A run, a backfill, or `event REVISION`.
    chain TEXT NOT NULL,               -- The alerts that led to it.
    guesses INTEGER NOT NULL,          -- How many steps were inferred from the time of a request.
    at INTEGER NOT NULL                -- When it was stored.
) WITHOUT ROWID;
CREATE INDEX alert_effect_by_time ON alert_effect (at, id);

-- The workflows whose alerts are muted for a while.
-- Owner: ledger/alerts/
CREATE TABLE alert_mute (
    scope TEXT PRIMARY KEY,            -- A pattern of workflow names.
    until INTEGER NOT NULL,            -- When the mute ends.
    author TEXT NOT NULL               -- Who muted them.
) WITHOUT ROWID;

-- Which alerts go to which channel.
-- Owner: ledger/alerts/
CREATE TABLE alert_rule (
    id INTEGER PRIMARY KEY,            -- The number of the rule, which is never used again.
    events TEXT NOT NULL,              -- Kinds of alerts, sorted and separated by commas.
    scope TEXT NOT NULL,               -- A pattern of workflow names.
    channel TEXT NOT NULL,             -- The name of a connection.
    author TEXT NOT NULL,              -- Who added the rule.
    created INTEGER NOT NULL,          -- When it was created.
    tags TEXT NOT NULL DEFAULT '',     -- The tags that a workflow needs, separated by commas.
    owners TEXT NOT NULL DEFAULT ''    -- The owners that it needs, separated by commas.
);

-- The unreachable workers that have been reported.
-- Owner: ledger/alerts/
CREATE TABLE alert_worker (
    session INTEGER PRIMARY KEY,       -- The worker's session.
    registered INTEGER NOT NULL        -- The registration after which it was reported.
);

-- Tokens, logins, codes and invitations. Only hashes of their secrets are stored.
-- Owner: ledger/access/
CREATE TABLE api_token (
    id TEXT PRIMARY KEY,               -- The ID of the token.
    person TEXT NOT NULL,              -- The user that it acts for.
    kind TEXT NOT NULL,                -- A `TokenKind`.
    hash BLOB NOT NULL,                -- SHA-256 of the secret.
    created INTEGER NOT NULL,          -- When it was created.
    expires INTEGER NOT NULL,          -- When it expires.
    cookie_hash BLOB NOT NULL,         -- SHA-256 of the second half of a login or code, or empty.
    role TEXT,                         -- The role that narrows the user's rights, or NULL.
    pattern TEXT,                      -- The pattern that narrows them, or NULL.
    operations TEXT NOT NULL,          -- The operations that narrow them, separated by commas.
    label TEXT NOT NULL,               -- A description for people.
    ended INTEGER,                     -- When it was ended, or NULL.
    ended_by TEXT NOT NULL,            -- Who or what ended it.
    creator TEXT NOT NULL DEFAULT ''   -- The user who created it; '' if unknown.
) WITHOUT ROWID;
CREATE INDEX api_token_by_person ON api_token (person, created);

-- Each DAG's own copy of an asset event.
-- Owner: ledger/assets/
CREATE TABLE asset_delivery (
    workflow TEXT NOT NULL,            -- The consuming DAG.
    run_id TEXT NOT NULL,              -- Airflow's ID of the run that consumed it; '' while it waits.
    key TEXT NOT NULL,                 -- The key of the asset.
    counts INTEGER NOT NULL,           -- 0 if it arrived during a pause, and meets no condition.
    event INTEGER NOT NULL,            -- The ID of the event.
    run TEXT NOT NULL,                 -- The run that consumed it.
    data BLOB NOT NULL,                -- The encoded event.
    PRIMARY KEY (workflow, run_id, key, counts, event)
) WITHOUT ROWID;
CREATE INDEX asset_delivery_by_run ON asset_delivery (run);

-- The history of asset events.
-- Owner: ledger/assets/
CREATE TABLE asset_event (
    id INTEGER PRIMARY KEY,            -- The ID of the event.
    prefix TEXT NOT NULL,              -- The prefix of the DAGs that share the asset.
    uri TEXT NOT NULL,                 -- The URI of the asset.
    source TEXT NOT NULL,              -- The workflow that published it; '' for a request.
    at INTEGER NOT NULL,               -- When it was published.
    kept INTEGER NOT NULL,             -- 1 if retention spares it.
    data BLOB NOT NULL                 -- The encoded event.
);
CREATE INDEX asset_event_by_time ON asset_event (at) WHERE kept = 0;
CREATE INDEX asset_event_by_uri ON asset_event (prefix, uri, id);

-- The asset events that an attempt publishes if its success is accepted.
-- Owner: ledger/assets/
CREATE TABLE asset_offer (
    run TEXT NOT NULL REFERENCES run (id) ON DELETE CASCADE, -- The ID of the run.
    idx INTEGER NOT NULL,              -- The index of the task or element.
    attempt INTEGER NOT NULL,          -- The number of the attempt.
    events BLOB NOT NULL,              -- The encoded events.
    PRIMARY KEY (run, idx)
) WITHOUT ROWID;

-- The assets that the newest version of each DAG names.
-- Owner: ledger/assets/
CREATE TABLE asset_use (
    workflow TEXT NOT NULL,            -- The name of the workflow.
    role TEXT NOT NULL,                -- `inlet`, `outlet` or `schedule`.
    key TEXT NOT NULL,                 -- See `assets.key_of`.
    prefix TEXT NOT NULL,              -- The prefix of the DAGs that share the asset.
    asset BLOB NOT NULL,               -- The encoded asset.
    bytes INTEGER NOT NULL DEFAULT 0,  -- For `schedule`, the size of the waiting events.
    loss TEXT NOT NULL DEFAULT '',     -- For `schedule`, why an event is missing, or ''.
    PRIMARY KEY (workflow, role, key)
) WITHOUT ROWID;
CREATE INDEX asset_use_by_key ON asset_use (prefix, key);

-- The atomic runs that haven't published their datasets.
-- Owner: ledger/runs/
CREATE TABLE atomic_run (
    run TEXT PRIMARY KEY,              -- The ID of the run.
    line TEXT NOT NULL                 -- What its drafts have in the column `trial`.
) STRICT, WITHOUT ROWID;
CREATE INDEX atomic_run_by_line ON atomic_run (line);

-- Every attempt of a task or element.
-- Owner: ledger/runs/
CREATE TABLE attempt (
    session INTEGER NOT NULL,          -- The session of its worker.
    n INTEGER NOT NULL,                -- Its number within that session.
    run TEXT NOT NULL,                 -- The ID of the run.
    task INTEGER NOT NULL,             -- The index of the task or element.
    attempt INTEGER NOT NULL,          -- Its number within the task.
    state TEXT NOT NULL,               -- An `AttemptState`.
    slots INTEGER NOT NULL,            -- How many of the worker's slots it uses.
    started INTEGER NOT NULL,          -- When the leader started it.
    running INTEGER,                   -- When it began to run, or NULL.
    ended INTEGER,                     -- When it ended; NULL while it is live.
    exit INTEGER,                      -- The exit code, or NULL.
    error TEXT NOT NULL,               -- Why it failed, or ''.
    stdout INTEGER NOT NULL,           -- The size of its standard output in bytes.
    stderr INTEGER NOT NULL,           -- The size of its standard error in bytes.
    token INTEGER NOT NULL,            -- Its fencing token.
    lease INTEGER NOT NULL,            -- Its lease; -1 if an unreachable worker keeps it.
    image TEXT NOT NULL DEFAULT '',    -- Its container image with the digest, or ''.
    startup INTEGER NOT NULL DEFAULT 0, -- The time until its function was called; 0 if short.
    cold_reason TEXT NOT NULL DEFAULT '', -- Why it started cold, or ''.
    cache TEXT NOT NULL DEFAULT '',    -- Why it was a hit or a miss, or ''.
    cached_from TEXT NOT NULL DEFAULT '', -- For a hit, the run that computed the result.
    process BLOB,                      -- With `reuse: run`, its `ProcessUse` as MessagePack.
    transfers BLOB,                    -- Its `Transfers` as MessagePack; NULL without any.
    PRIMARY KEY (session, n)
) WITHOUT ROWID;
CREATE UNIQUE INDEX attempt_by_task ON attempt (run, task, attempt);
CREATE INDEX attempt_live ON attempt (session, n) WHERE ended IS NULL;

-- The audit log. Equal changes within an hour share a row.
-- Owner: ledger/access/
CREATE TABLE audit (
    id INTEGER PRIMARY KEY,            -- The number of the row.
    hour INTEGER NOT NULL,             -- The hour of the changes.
    who TEXT NOT NULL,                 -- Who made them.
    token TEXT NOT NULL,               -- The token that was used.
    operation TEXT NOT NULL,           -- What was asked for.
    target TEXT NOT NULL,              -- What it was applied to.
    outcome TEXT NOT NULL,             -- How it ended.
    of_rights INTEGER NOT NULL,        -- 1 if it changed who may do what.
    first INTEGER NOT NULL,            -- When the first change was made.
    last INTEGER NOT NULL,             -- When the last one was made.
    count INTEGER NOT NULL,            -- The number of changes.
    turn INTEGER NOT NULL DEFAULT 1    -- Counts equal rows, if other changes came between them.
);
CREATE UNIQUE INDEX audit_by_change
    ON audit (who, of_rights, hour, token, operation, target, outcome, turn);
CREATE INDEX audit_by_target ON audit (target);
CREATE INDEX audit_by_time ON audit (first);

-- The number of rows that each user has in `audit`.
-- Owner: ledger/access/
CREATE TABLE audit_size (
    of_rights INTEGER NOT NULL,        -- As in `audit`.
    who TEXT NOT NULL,                 -- The user; '' has the sum.
    size INTEGER NOT NULL,             -- The number of rows.
    PRIMARY KEY (of_rights, who)
) WITHOUT ROWID;

-- Backfills and repairs.
-- Owner: ledger/backfills/
CREATE TABLE backfill (
    id TEXT PRIMARY KEY,               -- The ID of the backfill.
    seq INTEGER NOT NULL,              -- A number that increases with each backfill.
    schedule TEXT NOT NULL,            -- The schedule whose planned ticks it takes.
    workflow TEXT NOT NULL,            -- The name of the workflow.
    version INTEGER NOT NULL,          -- The version of the workflow.
    params BLOB NOT NULL,              -- The given values, as JSON.
    selected TEXT NOT NULL,            -- `missing`, `failed` or `all` ticks, or `repair`.
    first INTEGER NOT NULL,            -- The first planned tick.
    last INTEGER NOT NULL,             -- The last planned tick.
    ticks INTEGER NOT NULL,            -- The number of ticks.
    max_parallel INTEGER NOT NULL,     -- How many runs can be open at once.
    max_failed INTEGER NOT NULL,       -- The limit of `failures`.
    state TEXT NOT NULL,               -- Its state (`backfills/rows.py`).
    changed_by TEXT NOT NULL DEFAULT '', -- Who paused or cancelled it; '' if it did so itself.
    next_tick INTEGER,                 -- The next tick to decide, or NULL.
    again INTEGER,                     -- The next tick to run again, or NULL.
    again_until INTEGER,               -- The last tick to run again, or NULL.
    passed INTEGER NOT NULL DEFAULT 0, -- How many ticks were left out.
    open INTEGER NOT NULL DEFAULT 0,   -- How many have an unfinished run.
    succeeded INTEGER NOT NULL DEFAULT 0, -- How many have succeeded.
    failed INTEGER NOT NULL DEFAULT 0, -- How many have failed.
    cancelled INTEGER NOT NULL DEFAULT 0, -- How many were cancelled.
    failures INTEGER NOT NULL DEFAULT 0, -- The failures since it was started or resumed.
    author TEXT NOT NULL,              -- Who started it.
    created INTEGER NOT NULL,          -- When it was created.
    ended INTEGER,                     -- When it ended, or NULL.
    reverse INTEGER NOT NULL DEFAULT 0, -- 1 if it goes from the newest tick to the oldest.
    tasks TEXT NOT NULL DEFAULT '',    -- The tasks to rerun, separated by commas, or ''.
    without_run TEXT NOT NULL DEFAULT 'stop', -- `stop`, `skip` or `run`, for ticks that have no run.
    dependents INTEGER NOT NULL DEFAULT 0, -- 1 if it extends to other workflows.
    cause TEXT NOT NULL DEFAULT ''     -- The backfill or run whose dependents it reruns, or ''.
) WITHOUT ROWID;
CREATE INDEX backfill_by_end ON backfill (ended) WHERE ended IS NOT NULL;
CREATE UNIQUE INDEX backfill_by_seq ON backfill (seq);
CREATE INDEX backfill_open ON backfill (workflow) WHERE open > 0;
CREATE INDEX backfill_unfinished ON backfill (workflow, seq) WHERE ended IS NULL;

-- The ticks of a backfill that has a `cause`.
-- Owner: ledger/dependents/
CREATE TABLE backfill_dependent (
    backfill TEXT NOT NULL REFERENCES backfill (id) ON DELETE CASCADE, -- The ID of the backfill.
    tick INTEGER NOT NULL,             -- The tick.
    run TEXT NOT NULL,                 -- The run to repeat.
    tasks TEXT NOT NULL,               -- The tasks to rerun.
    needs BLOB NOT NULL,               -- The repairs that have to succeed first, as JSON.
    is_started INTEGER NOT NULL,       -- 1 if a task or an event started the run.
    PRIMARY KEY (backfill, tick)
) WITHOUT ROWID;
CREATE INDEX backfill_dependent_by_tick ON backfill_dependent (tick);

-- The ticks for which a backfill has made a run.
-- Owner: ledger/backfills/
CREATE TABLE backfill_tick (
    backfill TEXT NOT NULL,            -- The ID of the backfill.
    tick INTEGER NOT NULL,             -- The tick.
    run TEXT NOT NULL,                 -- The newest run; '' if its params couldn't be computed.
    state TEXT NOT NULL,               -- `OPEN` until the run has ended, then the run's state.
    tries INTEGER NOT NULL,            -- The number of runs.
    reason TEXT NOT NULL,              -- Why it has this state, or ''.
    PRIMARY KEY (backfill, tick)
) WITHOUT ROWID;
CREATE INDEX backfill_tick_by_state ON backfill_tick (backfill, state, tick);

-- The blobs that something other than an output needs.
-- Owner: ledger/runs/
CREATE TABLE blob_ref (
    hash TEXT NOT NULL,                -- The blob.
    owner TEXT NOT NULL,               -- What needs it, such as `RUN/NAME` or the hash of a list.
    PRIMARY KEY (owner, hash)
) WITHOUT ROWID;
CREATE INDEX blob_ref_by_hash ON blob_ref (hash);

-- What each live attempt of a booked task has reserved.
-- Owner: ledger/runs/
CREATE TABLE booking (
    session INTEGER NOT NULL,          -- The session of the attempt.
    n INTEGER NOT NULL,                -- The attempt's number in that session.
    memory INTEGER NOT NULL,           -- Memory in bytes.
    gpus TEXT NOT NULL,                -- The UUIDs of its GPUs, as JSON.
    share INTEGER NOT NULL,            -- Thousandths of each GPU.
    priority INTEGER NOT NULL,         -- Its priority.
    since INTEGER NOT NULL,            -- When its task first became ready.
    stop TEXT NOT NULL DEFAULT '',     -- Why it has to end, or ''.
    notice INTEGER NOT NULL DEFAULT 0, -- 1 if that is a preemption.
    PRIMARY KEY (session, n)
) WITHOUT ROWID;

-- The bucket for large blobs. It has at most one row.
-- Owner: ledger/bucket/
CREATE TABLE bucket (
    id INTEGER PRIMARY KEY,            -- The key of the only row.
    url TEXT NOT NULL,                 -- Where the bucket is.
    active INTEGER NOT NULL,           -- 0 after `storage unset`.
    generation INTEGER NOT NULL        -- Counts the changes.
);

-- The workers whose data passes through the servers, because they can't use the bucket.
-- Owner: ledger/bucket/
CREATE TABLE bucket_detour (
    worker TEXT PRIMARY KEY,           -- The name of the worker.
    text TEXT NOT NULL,                -- Why it can't.
    reported INTEGER NOT NULL          -- When that was reported.
) WITHOUT ROWID;

-- The blobs in the bucket.
-- Owner: ledger/bucket/
CREATE TABLE bucket_object (
    hash TEXT PRIMARY KEY,             -- The blob.
    name TEXT NOT NULL,                -- The name of its object.
    size INTEGER NOT NULL,             -- Its size in bytes.
    used INTEGER NOT NULL,             -- When a server last promised that it is stored.
    verified INTEGER NOT NULL DEFAULT 1, -- 0 while only its uploader says that it has this hash.
    tail_size INTEGER NOT NULL DEFAULT 0, -- The size of its end, with a result's trailer; 0 if unknown.
    tail_hash TEXT NOT NULL DEFAULT '' -- The hash of that end.
) WITHOUT ROWID;
CREATE UNIQUE INDEX bucket_object_by_name ON bucket_object (name);

-- The servers that have a problem with the bucket.
-- Owner: ledger/bucket/
CREATE TABLE bucket_problem (
    server TEXT PRIMARY KEY,           -- The name of the server.
    text TEXT NOT NULL,                -- The problem.
    alerted INTEGER NOT NULL           -- 1 if an alert has told of it.
) WITHOUT ROWID;

-- The objects that wait to be deleted. A name never returns to `bucket_object`.
-- Owner: ledger/bucket/
CREATE TABLE bucket_trash (
    name TEXT PRIMARY KEY,             -- The name of the object.
    retired INTEGER NOT NULL           -- When it was put here.
) WITHOUT ROWID;

-- Cached results of tasks. An entry is deleted with the last run that used it.
-- Owner: ledger/cache/
CREATE TABLE cache_entry (
    workflow TEXT NOT NULL,            -- The name of the workflow.
    key TEXT NOT NULL,                 -- The digest of `parts`.
    trial INTEGER NOT NULL,            -- 1 if it comes from a trial.
    record TEXT NOT NULL,              -- The blob that lists what the attempt read.
    source TEXT NOT NULL,              -- The run that computed the result.
    made INTEGER NOT NULL,             -- When its attempt started.
    token INTEGER NOT NULL,            -- That attempt's fencing token.
    run TEXT NOT NULL,                 -- The last run to use the entry.
    label TEXT NOT NULL,               -- The task that used it there.
    used INTEGER NOT NULL,             -- The fencing token of that attempt.
    parts BLOB NOT NULL,               -- What the key was made from.
    result BLOB NOT NULL,              -- The encoded result.
    PRIMARY KEY (workflow, key, trial, record)
) WITHOUT ROWID;
CREATE INDEX cache_entry_by_label ON cache_entry (workflow, label, used);
CREATE INDEX cache_entry_by_run ON cache_entry (run);

-- The calls that dynamic runs have made, with their timers and clock readings.
-- Owner: ledger/runs/
CREATE TABLE call (
    run TEXT NOT NULL,                 -- The ID of the run.
    number INTEGER NOT NULL,           -- The position of the call in its run.
    idx INTEGER,                       -- Its element; NULL for a timer or clock reading.
    due INTEGER,                       -- The time of a timer or clock reading, or NULL.
    end_order INTEGER,                 -- Its position among the outcomes; NULL until it ends.
    cancelled INTEGER NOT NULL,        -- 1 if it was cancelled.
    made INTEGER NOT NULL,             -- When it was made.
    ended INTEGER,                     -- When it ended, or NULL.
    task TEXT NOT NULL,                -- What it calls.
    digest TEXT NOT NULL,              -- A hash of the arguments.
    made_after INTEGER NOT NULL,       -- How many outcomes the function had received.
    line TEXT NOT NULL,                -- Where it was made, such as `tune.py:14`.
    preview TEXT NOT NULL,             -- The arguments, abbreviated for people.
    inputs BLOB NOT NULL,              -- `NewCall.inputs`, as JSON.
    encoding TEXT NOT NULL,            -- How the arguments are encoded.
    blob TEXT,                         -- The blob with the arguments, or NULL.
    size INTEGER NOT NULL,             -- Their size in bytes.
    data BLOB NOT NULL,                -- The arguments; empty if they are in `blob`.
    later_uses BLOB NOT NULL DEFAULT x'', -- See `NewCall.later_uses`.
    PRIMARY KEY (run, number)
) WITHOUT ROWID;
CREATE UNIQUE INDEX call_by_element ON call (run, idx);
CREATE INDEX call_by_end ON call (run, end_order, due);

-- The counters of each dynamic run that has started.
-- Owner: ledger/runs/
CREATE TABLE call_history (
    run TEXT PRIMARY KEY,              -- The ID of the run.
    calls INTEGER NOT NULL,            -- The number of calls.
    ends INTEGER NOT NULL,             -- The number of outcomes.
    cancelled INTEGER,                 -- The position of its cancellation among them, or NULL.
    cut INTEGER                        -- The position from which a retry discards them, or NULL.
) WITHOUT ROWID;

-- The items of those calls that have one.
-- Owner: ledger/calls/
CREATE TABLE call_item (
    run TEXT NOT NULL,                 -- The ID of the run.
    idx INTEGER NOT NULL,              -- The call's element.
    item BLOB NOT NULL,                -- `NewCall.item`.
    PRIMARY KEY (run, idx)
) STRICT;

-- The runs of bound calls of workflows.
-- Owner: ledger/runs/
CREATE TABLE called_run (
    run TEXT PRIMARY KEY,              -- The ID of the run.
    passed TEXT NOT NULL               -- The names of the passed arguments, separated by spaces.
) STRICT, WITHOUT ROWID;

-- The writes of clients of which a copy may still arrive.
-- Owner: ledger/writes/
CREATE TABLE client_write (
    until INTEGER NOT NULL,            -- No copy has a later deadline. The row is deleted soon after.
    id BLOB NOT NULL,                  -- Random, from the client.
    copy INTEGER NOT NULL,             -- The number of the only copy that may still change something.
    receipt INTEGER NOT NULL,          -- Random, from the server that has received that copy.
    at INTEGER NOT NULL,               -- When that copy last came. A full table drops its oldest rows.
    PRIMARY KEY (until, id)
) WITHOUT ROWID;

-- The commands that those writes have applied, except the ones for keys.
-- Owner: ledger/writes/
CREATE TABLE client_write_step (
    until INTEGER NOT NULL,            -- As in `client_write`.
    id BLOB NOT NULL,                  -- As in `client_write`.
    step BLOB NOT NULL,                -- A hash of the command, and its number among equal ones.
    answer BLOB NOT NULL,              -- What a later copy gets instead of applying it again.
    at INTEGER NOT NULL,               -- When the command was applied.
    PRIMARY KEY (until, id, step)
);

-- Stored answers to the requests of live sessions, so that these can be repeated.
-- Owner: ledger/keys/
CREATE TABLE cluster_result (
    session INTEGER NOT NULL,          -- The ID in `cluster_session`.
    seq INTEGER NOT NULL,              -- The number of the request.
    answer BLOB NOT NULL,              -- The encoded answer.
    PRIMARY KEY (session, seq)
) WITHOUT ROWID;

-- The live sessions of the metadata center, which own keys and locks.
-- Owner: ledger/keys/
CREATE TABLE cluster_session (
    id INTEGER PRIMARY KEY,            -- The ID of the session.
    instance TEXT NOT NULL UNIQUE,     -- A random ID, by which a repeated command is detected.
    name TEXT NOT NULL,                -- A name for people.
    ttl INTEGER NOT NULL,              -- How long it lives without a keep-alive.
    opened INTEGER NOT NULL,           -- When it was opened.
    acked INTEGER NOT NULL,            -- The client has the answers up to this request.
    keys INTEGER NOT NULL,             -- How many keys it owns.
    user TEXT,                         -- Who opened it; '' if not a user, NULL if unknown.
    revoked INTEGER NOT NULL DEFAULT 0, -- 1 after one of its locks was broken.
    account TEXT NOT NULL DEFAULT ''   -- Whose share it counts for, or ''.
);
CREATE INDEX cluster_session_of_account ON cluster_session (account);

-- The ticks that have succeeded or were accepted. Despite its name, it holds no data of users.
-- Owner: ledger/succeeded_ticks/
CREATE TABLE data (
    name TEXT NOT NULL,                -- A workflow (`load`), task (`load/orders`) or schedule (`load:eu`).
    tick INTEGER NOT NULL,             -- The tick.
    revision INTEGER NOT NULL,         -- The revision of the first success.
    run TEXT NOT NULL,                 -- The first run that succeeded; '' if a user accepted it.
    at INTEGER NOT NULL,               -- When that was.
    follows INTEGER NOT NULL,          -- 1 if followers start a run for the tick.
    stamp INTEGER NOT NULL DEFAULT 0,  -- The revision of the newest success (`tick_links.py`).
    PRIMARY KEY (name, tick)
) WITHOUT ROWID;
CREATE INDEX data_by_revision ON data (name, revision);

-- The names in `data`. A task is only recorded once a workflow waits for it.
-- Owner: ledger/succeeded_ticks/
CREATE TABLE data_name (
    name TEXT PRIMARY KEY,             -- As in `data`.
    ticks INTEGER NOT NULL             -- How many rows it has there.
) WITHOUT ROWID;

-- The datasets. A row outlives a deletion, so that `shop@41` never gets another meaning.
-- Owner: ledger/runs/
CREATE TABLE dataset (
    name TEXT NOT NULL,                -- The name of the dataset.
    trial TEXT NOT NULL,               -- The trial or draft whose version it is; '' for a real one.
    numbered INTEGER NOT NULL,         -- The highest number that a version has had.
    PRIMARY KEY (name, trial)
) STRICT, WITHOUT ROWID;
CREATE INDEX dataset_by_trial ON dataset (trial) WHERE trial != '';

-- The blobs that a range of a dataset's versions needs.
-- Owner: ledger/runs/
CREATE TABLE dataset_blob (
    name TEXT NOT NULL,                -- The name of the dataset.
    trial TEXT NOT NULL,               -- The trial or draft whose version it is; '' for a real one.
    hash TEXT NOT NULL,                -- The blob.
    first INTEGER NOT NULL,            -- The first version that needs it.
    last INTEGER,                      -- The last one; NULL while the latest version does.
    PRIMARY KEY (name, trial, hash, first)
) STRICT, WITHOUT ROWID;
CREATE INDEX dataset_blob_by_hash ON dataset_blob (hash);

-- The datasets whose writers have succeeded in an atomic run.
-- Owner: ledger/runs/
CREATE TABLE dataset_draft (
    line TEXT NOT NULL,                -- The line of the drafts.
    name TEXT NOT NULL,                -- The name of the dataset.
    run TEXT NOT NULL,                 -- The run that may publish it.
    base_trial TEXT NOT NULL,          -- The line of `base`.
    base INTEGER NOT NULL,             -- The version that has to be the latest then.
    PRIMARY KEY (line, name)
) STRICT, WITHOUT ROWID;
CREATE INDEX dataset_draft_by_run ON dataset_draft (run);

-- The runs whose turn it is to write a dataset.
-- Owner: ledger/datasets/
CREATE TABLE dataset_hold (
    name TEXT NOT NULL,                -- The name of the dataset.
    trial TEXT NOT NULL,               -- The trial or draft whose version it is; '' for a real one.
    run TEXT NOT NULL,                 -- The ID of the run.
    at INTEGER NOT NULL,               -- When the turn began, or one of its writers last ended.
    PRIMARY KEY (name, trial, run)
) STRICT, WITHOUT ROWID;
CREATE INDEX dataset_hold_by_run ON dataset_hold (run);

-- The last version that a task or call has left, with its elements and sub-runs.
-- Owner: ledger/runs/
CREATE TABLE dataset_left (
    run TEXT NOT NULL,                 -- The ID of the run.
    idx INTEGER NOT NULL,              -- The index of the task or element.
    name TEXT NOT NULL,                -- The name of the dataset.
    trial TEXT NOT NULL,               -- The trial or draft whose version it is; '' for a real one.
    version INTEGER NOT NULL,          -- The version that it left.
    base_trial TEXT NOT NULL,          -- The line of `base`.
    base INTEGER NOT NULL,             -- The first version that it built on.
    top TEXT NOT NULL,                 -- The run at the top of its sub-runs.
    draft TEXT NOT NULL,               -- The line that has yet to be published, or ''.
    PRIMARY KEY (run, idx, name)
) STRICT, WITHOUT ROWID;
CREATE INDEX dataset_left_by_draft ON dataset_left (draft) WHERE draft != '';

-- The state of a partition in a range of versions.
-- Owner: ledger/runs/
CREATE TABLE dataset_partition (
    name TEXT NOT NULL,                -- The name of the dataset.
    line TEXT NOT NULL,                -- As `trial` in `dataset_version`.
    part TEXT NOT NULL,                -- The name of the partition.
    first INTEGER NOT NULL,            -- The version that made this state.
    last INTEGER,                      -- The last version that has it; NULL for the latest.
    content INTEGER NOT NULL,          -- The ID in `partition_content`, `ABSENT` or `EXPIRED`.
    at INTEGER NOT NULL,               -- When `first` was added.
    workflow TEXT NOT NULL,            -- The writer's workflow; '' for a put.
    top TEXT NOT NULL,                 -- The writer's run; '' for a put.
    date INTEGER,                      -- The writer's date, or NULL.
    is_dated INTEGER NOT NULL,         -- 1 if the writer works on a date.
    outdates INTEGER NOT NULL,         -- 0 if it has the same data as before, or drops it.
    origin INTEGER NOT NULL,           -- The version that wrote the content.
    concerns INTEGER,                  -- What `date` would be if the runs of events had none.
    PRIMARY KEY (name, line, part, first)
) STRICT, WITHOUT ROWID;
CREATE INDEX dataset_partition_by_content ON dataset_partition (content) WHERE content > 0;
CREATE INDEX dataset_partition_by_first ON dataset_partition (name, first) WHERE line = '';
CREATE INDEX dataset_partition_by_last ON dataset_partition (name, line, last)
    WHERE last IS NOT NULL AND content >= 0;

-- The blobs that deleted versions needed. Servers remove them sooner than other blobs.
-- Owner: ledger/runs/
CREATE TABLE dataset_released (
    hash TEXT PRIMARY KEY,             -- The blob.
    at INTEGER NOT NULL                -- When it was released.
) STRICT, WITHOUT ROWID;
CREATE INDEX dataset_released_by_time ON dataset_released (at);

-- The runs that use datasets, also through sub-workflows.
-- Owner: ledger/runs/
CREATE TABLE dataset_run (
    run TEXT PRIMARY KEY,              -- The ID of the run.
    usages BLOB NOT NULL               -- The `Usage` of each task that starts a workflow, as JSON.
) STRICT;

-- The oldest version that a task or call has read, unless it asked for the latest.
-- Owner: ledger/runs/
CREATE TABLE dataset_seen (
    run TEXT NOT NULL,                 -- The ID of the run.
    idx INTEGER NOT NULL,              -- The index of the task or element.
    name TEXT NOT NULL,                -- The name of the dataset.
    version INTEGER NOT NULL,          -- That version.
    PRIMARY KEY (run, idx, name)
) STRICT, WITHOUT ROWID;

-- The datasets whose versions have expired early, until their next writer is warned.
-- Owner: ledger/runs/
CREATE TABLE dataset_shortage (
    name TEXT PRIMARY KEY              -- The name of the dataset.
) STRICT, WITHOUT ROWID;

-- The base of each writer that has ended without writing.
-- Owner: ledger/runs/
CREATE TABLE dataset_skip (
    run TEXT NOT NULL,                 -- The ID of the run.
    idx INTEGER NOT NULL,              -- The index of the task or element.
    name TEXT NOT NULL,                -- The name of the dataset.
    version INTEGER NOT NULL,          -- A real version, or 0.
    PRIMARY KEY (run, idx, name)
) STRICT, WITHOUT ROWID;

-- What a reader is going to get, because it was ready when another one started.
-- Owner: ledger/runs/
CREATE TABLE dataset_snapshot (
    run TEXT NOT NULL,                 -- The ID of the run.
    idx INTEGER NOT NULL,              -- The index of the task or element.
    name TEXT NOT NULL,                -- The name of the dataset.
    trial TEXT NOT NULL,               -- The trial or draft whose version it is; '' for a real one.
    version INTEGER NOT NULL,          -- The version that it gets.
    warning TEXT NOT NULL,             -- A warning that goes with it, or ''.
    PRIMARY KEY (run, idx, name)
) STRICT, WITHOUT ROWID;
CREATE INDEX dataset_snapshot_by_version ON dataset_snapshot (name, trial, version);

-- Has a row if there were datasets before apply version 12.
-- Owner: ledger/migrations/
CREATE TABLE dataset_upgrade (
    revision INTEGER PRIMARY KEY,      -- The last stamp in `data` at that time.
    run_seq INTEGER NOT NULL           -- The `seq` of the last run at that time.
) STRICT;

-- The version of a dataset that a task or element has got.
-- Owner: ledger/runs/
CREATE TABLE dataset_use (
    run TEXT NOT NULL,                 -- The ID of the run.
    idx INTEGER NOT NULL,              -- Its index; -1 for a read through the API, -2 for a put.
    name TEXT NOT NULL,                -- The name of the dataset.
    trial TEXT NOT NULL,               -- The trial or draft whose version it is; '' for a real one.
    version INTEGER NOT NULL,          -- That version; 0 for a writer that creates the dataset.
    round INTEGER NOT NULL,            -- The round of the run.
    at INTEGER NOT NULL,               -- When it got the version.
    writes INTEGER NOT NULL,           -- 1 for a writer.
    session INTEGER NOT NULL,          -- The session of a writer's last attempt.
    n INTEGER NOT NULL,                -- That attempt's number in the session.
    wrote INTEGER,                     -- The version that its success added, or NULL.
    change BLOB,                       -- What it offers, until its success counts.
    PRIMARY KEY (run, idx, name, trial, version)
) STRICT, WITHOUT ROWID;
CREATE INDEX dataset_use_by_version ON dataset_use (name, trial, version);

-- The datasets that the runs in `dataset_run` read or write.
-- Owner: ledger/runs/
CREATE TABLE dataset_user (
    run TEXT NOT NULL,                 -- The ID of the run.
    name TEXT NOT NULL,                -- The name of the dataset.
    PRIMARY KEY (run, name)
) STRICT, WITHOUT ROWID;
CREATE INDEX dataset_user_by_name ON dataset_user (name);

-- The versions of datasets.
-- Owner: ledger/runs/
CREATE TABLE dataset_version (
    name TEXT NOT NULL,                -- The name of the dataset.
    trial TEXT NOT NULL,               -- The trial or draft whose version it is; '' for a real one.
    version INTEGER NOT NULL,          -- The number of the version.
    base INTEGER NOT NULL,             -- The latest version when it was added, or 0.
    at INTEGER NOT NULL,               -- When it was added.
    keep INTEGER,                      -- Its writer's `keep`; NULL for the default.
    added INTEGER NOT NULL,            -- Its new bytes.
    run TEXT NOT NULL,                 -- The run that wrote or put it, or ''.
    workflow TEXT NOT NULL,            -- That run's workflow.
    task TEXT NOT NULL,                -- The task that wrote it; '' for a put.
    attempt INTEGER NOT NULL,          -- The number of that task's attempt.
    worker TEXT NOT NULL,              -- That attempt's worker.
    author TEXT NOT NULL,              -- Who put it.
    request TEXT NOT NULL,             -- Identifies the request of a put.
    restored INTEGER NOT NULL,         -- The version of which it is a copy, or 0.
    hash TEXT NOT NULL,                -- The hash of its root index.
    size INTEGER NOT NULL,             -- The size of its files in bytes.
    files INTEGER NOT NULL,            -- The number of files.
    path TEXT NOT NULL,                -- The path at which a task saw the folder, or ''.
    data BLOB,                         -- The root index; NULL if that is the blob `hash`.
    PRIMARY KEY (name, trial, version)
) STRICT, WITHOUT ROWID;

-- Who added the newest real versions, even if these have expired.
-- Owner: ledger/runs/
CREATE TABLE dataset_write (
    name TEXT NOT NULL,                -- The name of the dataset.
    version INTEGER NOT NULL,          -- The version that was added.
    workflow TEXT NOT NULL,            -- The workflow of `top`; '' for a put.
    tick INTEGER NOT NULL,             -- The tick of `top`.
    top TEXT NOT NULL,                 -- The run at the top of its sub-runs.
    run TEXT NOT NULL,                 -- The run of the writer.
    repair TEXT NOT NULL,              -- The backfill or top run, unless it was the tick's first try.
    round INTEGER NOT NULL,            -- The round of the run.
    backfill TEXT NOT NULL,            -- The backfill of the run, or ''.
    parent INTEGER NOT NULL,           -- The version that it built on, or went back to.
    is_undone INTEGER NOT NULL,        -- 1 if the latest version doesn't descend from it.
    PRIMARY KEY (name, version)
) STRICT, WITHOUT ROWID;
CREATE INDEX dataset_write_by_backfill ON dataset_write (name, backfill, version)
    WHERE backfill != '';
CREATE INDEX dataset_write_by_kind ON dataset_write (name, top = '', version);
CREATE INDEX dataset_write_by_top ON dataset_write (name, top, round, version);
CREATE INDEX dataset_write_by_workflow ON dataset_write (name, workflow, version);

-- The live attempt that holds a dataset.
-- Owner: ledger/runs/
CREATE TABLE dataset_writer (
    name TEXT NOT NULL,                -- The name of the dataset.
    trial TEXT NOT NULL,               -- The trial or draft whose version it is; '' for a real one.
    session INTEGER NOT NULL,          -- The session of the attempt.
    n INTEGER NOT NULL,                -- The attempt's number in that session.
    PRIMARY KEY (name, trial)
) STRICT, WITHOUT ROWID;

-- What publishing a version has done to the workflow's dates.
-- Owner: ledger/dates/
CREATE TABLE date_note (
    workflow TEXT PRIMARY KEY,         -- The name of the workflow.
    version INTEGER NOT NULL,          -- The version of the workflow.
    text TEXT NOT NULL                 -- The note for its author.
) STRICT, WITHOUT ROWID;

-- The workflows that have to be done by certain moments.
-- Owner: ledger/deadlines/
CREATE TABLE deadline (
    workflow TEXT PRIMARY KEY,         -- The name of the workflow.
    version INTEGER NOT NULL,          -- The version that says so.
    moment INTEGER,                    -- The next moment, or NULL.
    since INTEGER,                     -- Later moments have yet to be planned; NULL once they are.
    changed INTEGER NOT NULL           -- From this time on, that version's schedule plans the ticks.
) WITHOUT ROWID;

-- The successes that can still count for a deadline.
-- Owner: ledger/deadlines/
CREATE TABLE done_tick (
    workflow TEXT NOT NULL,            -- The name of the workflow.
    tick INTEGER NOT NULL,             -- The tick.
    ended INTEGER NOT NULL,            -- When it succeeded.
    PRIMARY KEY (workflow, tick)
) WITHOUT ROWID;

-- The elements of mapped tasks that have been opened.
-- Owner: ledger/runs/
CREATE TABLE element (
    run TEXT NOT NULL,                 -- The ID of the run.
    idx INTEGER NOT NULL,              -- The index of the element (`domain.flow.elements`).
    state TEXT NOT NULL,               -- A `TaskState`.
    reason TEXT NOT NULL,              -- Why it has this state, or ''.
    attempt INTEGER NOT NULL,          -- The number of its newest attempt, or 0.
    failures INTEGER NOT NULL,         -- How many attempts have failed in this round.
    lost INTEGER NOT NULL,             -- How many were lost.
    due INTEGER,                       -- When its next attempt may start, or NULL.
    started INTEGER,                   -- When it first started, or NULL.
    ended INTEGER,                     -- When it ended, or NULL.
    round INTEGER NOT NULL,            -- The round of its last attempt.
    PRIMARY KEY (run, idx)
) WITHOUT ROWID;
CREATE INDEX element_ready ON element (run, idx) WHERE state IN ('READY', 'RETRYING');

-- The live attempts whose worker has reported whether they answer on a port.
-- Owner: ledger/runs/
CREATE TABLE endpoint (
    session INTEGER NOT NULL,          -- The session of the attempt.
    n INTEGER NOT NULL,                -- The attempt's number in that session.
    run TEXT NOT NULL,                 -- The ID of the run.
    change INTEGER NOT NULL,           -- The number of the newest report.
    ready INTEGER NOT NULL,            -- 1 while it answers.
    has_answered INTEGER NOT NULL,     -- 1 once it has been ready.
    port INTEGER NOT NULL,             -- Its port.
    relay TEXT NOT NULL,               -- The relay through which it is reached.
    reason TEXT NOT NULL,              -- Why it isn't ready.
    since INTEGER NOT NULL,            -- When `ready` last changed.
    key BLOB,                          -- The key that says where it is; NULL unless it is ready.
    PRIMARY KEY (session, n)
) WITHOUT ROWID;
CREATE UNIQUE INDEX endpoint_by_key ON endpoint (key) WHERE key IS NOT NULL;

-- The workers that are forgotten once they have left or vanished.
-- Owner: ledger/keys/
CREATE TABLE ephemeral_worker (
    name TEXT PRIMARY KEY              -- The name of the worker.
) WITHOUT ROWID;

-- The history of runs.
-- Owner: ledger/runs/
CREATE TABLE event (
    run TEXT NOT NULL,                 -- The run; '' for other events, which are deleted in time.
    revision INTEGER NOT NULL,         -- The revision of the event.
    at INTEGER NOT NULL,               -- When it happened.
    kind TEXT NOT NULL,                -- Its tag, such as `endpoint.changed`.
    data BLOB NOT NULL,                -- The event, as JSON.
    PRIMARY KEY (run, revision)
) WITHOUT ROWID;

-- The totals of a schedule's events in each stage.
-- Owner: ledger/runs/
CREATE TABLE event_backlog (
    schedule TEXT NOT NULL,            -- The full name of the schedule.
    stage TEXT NOT NULL,               -- `held`, `due` or `kept`.
    count INTEGER NOT NULL,            -- The number of events.
    size INTEGER NOT NULL,             -- The sum of their sizes in `event_start`.
    PRIMARY KEY (schedule, stage)
) STRICT, WITHOUT ROWID;

-- The unfinished runs of events that have a group.
-- Owner: ledger/runs/
CREATE TABLE event_group_run (
    run TEXT PRIMARY KEY,              -- The ID of the run.
    schedule TEXT NOT NULL,            -- The full name of the schedule.
    grp TEXT NOT NULL                  -- The value of `overlap_by`.
) STRICT, WITHOUT ROWID;
CREATE INDEX event_group_run_by_group ON event_group_run (schedule, grp);

-- What became of each published event for each schedule. Successive events without a run share a
-- row if they have the same reason.
-- Owner: ledger/runs/
CREATE TABLE event_start (
    schedule TEXT NOT NULL,            -- The full name of the schedule.
    event INTEGER NOT NULL,            -- The revision of the first event.
    last INTEGER NOT NULL,             -- That of the last one.
    count INTEGER NOT NULL,            -- The number of events.
    topic TEXT NOT NULL,               -- The name of the topic.
    outcome TEXT NOT NULL,             -- `waiting`, `run`, `skipped`, `paused`, `failed` or `refused`.
    run TEXT NOT NULL,                 -- The run that it started, or ''.
    reason TEXT NOT NULL,              -- Why it has no run.
    received INTEGER NOT NULL,         -- When the event came.
    at INTEGER NOT NULL,               -- When it was decided.
    stage TEXT NOT NULL DEFAULT '',    -- `held`, `due`, `kept` or ''.
    grp TEXT NOT NULL DEFAULT '',      -- The value of `overlap_by`, or ''.
    size INTEGER NOT NULL DEFAULT 0,   -- What it counts for in `event_backlog`, in bytes.
    is_charged INTEGER NOT NULL DEFAULT 1, -- 1 if it counts for the limit that refuses senders.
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

-- The journal of MLflow's database. Its first row is a whole database.
-- Owner: ledger/experiments/
CREATE TABLE experiment_change (
    n INTEGER PRIMARY KEY,             -- The position in the journal.
    id TEXT NOT NULL,                  -- A random ID, which tells entries with the same `n` apart.
    size INTEGER NOT NULL,             -- Its size in bytes.
    parts TEXT NOT NULL,               -- The blobs with the change, separated by spaces.
    data BLOB NOT NULL                 -- The change, unless it is in blobs.
);

-- The ended attempts that have logged metrics or params. A row outlives its run.
-- Owner: ledger/experiments/
CREATE TABLE experiment_curve (
    session INTEGER NOT NULL,          -- The session of the attempt.
    n INTEGER NOT NULL,                -- The attempt's number in that session.
    run TEXT NOT NULL,                 -- The ID of the run.
    task TEXT NOT NULL,                -- The name of the task.
    attempt INTEGER NOT NULL,          -- The number of the attempt.
    workflow TEXT NOT NULL,            -- The name of the workflow.
    state TEXT NOT NULL,               -- How the attempt ended.
    started INTEGER NOT NULL,          -- When it started.
    ended INTEGER NOT NULL,            -- When it ended.
    params BLOB NOT NULL,              -- The params of the run.
    summary BLOB NOT NULL,             -- The summary of what it logged.
    hash TEXT NOT NULL,                -- The blob with its stream of metrics, or ''.
    stage INTEGER NOT NULL,            -- 0 reported, 1 kept in a blob, 2 listed in MLflow.
    PRIMARY KEY (session, n)
) WITHOUT ROWID;
CREATE INDEX experiment_curve_by_stage ON experiment_curve (stage, ended);

-- MLflow's artifacts.
-- Owner: ledger/experiments/
CREATE TABLE experiment_file (
    path TEXT PRIMARY KEY,             -- The path of the file.
    size INTEGER NOT NULL,             -- Its size in bytes.
    parts TEXT NOT NULL                -- Its blobs, separated by spaces.
) WITHOUT ROWID;

-- The alerts about expiry that a channel has got, so that they aren't repeated.
-- Owner: ledger/expiry/
CREATE TABLE expiry_notice (
    key TEXT NOT NULL,                 -- Identifies the alert (`ReportExpiry`).
    channel TEXT NOT NULL,             -- The name of the connection.
    at INTEGER NOT NULL,               -- When it was raised.
    PRIMARY KEY (key, channel)
) WITHOUT ROWID;
CREATE INDEX expiry_notice_by_time ON expiry_notice (at);

-- The workflows whose newest finished run has failed.
-- Owner: ledger/alerts/
CREATE TABLE failing (
    workflow TEXT PRIMARY KEY,         -- The name of the workflow.
    run TEXT NOT NULL,                 -- The first run that failed.
    since INTEGER NOT NULL             -- When it failed.
) WITHOUT ROWID;

-- The `FileChanges` between two bundles, for versions that are about to be stored.
-- Owner: ledger/deployments/
CREATE TABLE file_changes (
    old_bundle TEXT NOT NULL,          -- The earlier bundle.
    new_bundle TEXT NOT NULL,          -- The later one.
    at INTEGER NOT NULL,               -- When the row was stored.
    changed BLOB NOT NULL,             -- The files that changed.
    removed BLOB NOT NULL,             -- The files that were removed.
    PRIMARY KEY (old_bundle, new_bundle)
) STRICT;
CREATE INDEX file_changes_by_time ON file_changes (at);

-- The dates of deployed files, which the workflows of a project usually share.
-- Owner: ledger/runs/
CREATE TABLE file_dates (
    hash TEXT PRIMARY KEY,             -- The hash of `dates`.
    dates BLOB NOT NULL                -- A `FileDates`.
) STRICT;

-- The versions that differ from the one before only in the files of their project.
-- Owner: ledger/deployments/
CREATE TABLE files_version (
    workflow TEXT NOT NULL,            -- The name of the workflow.
    version INTEGER NOT NULL,          -- The version of the workflow.
    run_seq INTEGER NOT NULL,          -- The `seq` of the newest run when it was created.
    PRIMARY KEY (workflow, version),
    FOREIGN KEY (workflow, version) REFERENCES workflow_version (name, version) ON DELETE CASCADE
) STRICT, WITHOUT ROWID;

-- The schedules that start after other workflows.
-- Owner: ledger/runs/
CREATE TABLE follower (
    schedule TEXT PRIMARY KEY,         -- The full name of the schedule.
    seen INTEGER NOT NULL              -- The revision up to which `data` was evaluated for it.
) WITHOUT ROWID;

-- What each follower starts after.
-- Owner: ledger/following/
CREATE TABLE follower_name (
    schedule TEXT NOT NULL,            -- The full name of the schedule.
    name TEXT NOT NULL,                -- The workflow that it follows.
    PRIMARY KEY (schedule, name)
) WITHOUT ROWID;
CREATE INDEX follower_name_by_name ON follower_name (name);

-- The patterns of which a user used to be an author.
-- Owner: ledger/access/
CREATE TABLE former_author (
    person TEXT NOT NULL,              -- The user.
    pattern TEXT NOT NULL,             -- The pattern.
    last_save INTEGER NOT NULL,        -- When they last saved a note with that role.
    PRIMARY KEY (person, pattern)
) WITHOUT ROWID;

-- The runs of a renamed workflow that count for its new name.
-- Owner: ledger/dates/
CREATE TABLE former_name (
    name TEXT NOT NULL,                -- The former name.
    version INTEGER NOT NULL,          -- The last version that counts.
    after INTEGER NOT NULL,            -- Only versions above this one count.
    heir TEXT NOT NULL,                -- The workflow that they count for.
    PRIMARY KEY (name, version)
) STRICT, WITHOUT ROWID;
CREATE INDEX former_name_by_heir ON former_name (heir);

-- The gateways that the keys below `/servers/` name.
-- Owner: ledger/keys/
CREATE TABLE gateway (
    url TEXT PRIMARY KEY               -- The URL of the gateway.
) WITHOUT ROWID;

-- The workflows that their project no longer declares, and hasn't pruned.
-- Owner: ledger/deployments/
CREATE TABLE gone_workflow (
    workflow TEXT PRIMARY KEY          -- The name of the workflow.
) STRICT, WITHOUT ROWID;

-- The present and recent problems of the cluster.
-- Owner: ledger/alerts/
CREATE TABLE health_condition (
    kind TEXT NOT NULL,                -- The kind of problem, such as `server_down`.
    subject TEXT NOT NULL,             -- What has it; '' for the whole cluster.
    cause TEXT NOT NULL,               -- What was observed.
    remedy TEXT NOT NULL,              -- What to do.
    severity TEXT NOT NULL,            -- `error` or `warning`.
    since INTEGER NOT NULL,            -- When it began.
    evidence TEXT NOT NULL,            -- See `Condition.evidence`.
    present INTEGER NOT NULL,          -- 0 once it has gone.
    incident TEXT NOT NULL,            -- The name of its unresolved incident, or ''.
    incidents INTEGER NOT NULL,        -- How many incidents it has had recently.
    PRIMARY KEY (kind, subject)
) WITHOUT ROWID;
CREATE INDEX health_condition_incident ON health_condition (incident);

-- The heartbeats that fail.
-- Owner: ledger/heartbeat_calls/
CREATE TABLE heartbeat_failure (
    connection TEXT PRIMARY KEY,       -- The name of the connection.
    since INTEGER NOT NULL,            -- When it began to fail.
    error TEXT NOT NULL                -- Why it fails.
) WITHOUT ROWID;

-- The runs that wait for an admin's decision after a restore.
-- Owner: ledger/runs/
CREATE TABLE held_run (
    run TEXT PRIMARY KEY               -- The ID of the run.
) WITHOUT ROWID;

-- The users whose logins and tokens wait for an admin's release after a restore.
-- Owner: ledger/restores/
CREATE TABLE held_user (
    name TEXT PRIMARY KEY              -- A user, `hook/NAME` or `group:NAME`.
) WITHOUT ROWID;

-- Webhooks, which publish in the topic `hook/NAME`.
-- Owner: ledger/topics/
CREATE TABLE hook (
    name TEXT PRIMARY KEY,             -- The name of the webhook.
    scheme TEXT NOT NULL,              -- `token`, `github`, `standard`, `stripe` or `slack`.
    token BLOB NOT NULL,               -- SHA-256 of the token, or empty.
    secret TEXT NOT NULL,              -- The name of the secret that signs, or ''.
    created INTEGER NOT NULL,          -- When it was created.
    author TEXT NOT NULL,              -- Who created it.
    received INTEGER,                  -- When the newest event came, or NULL.
    events INTEGER NOT NULL,           -- How many events came.
    refused INTEGER NOT NULL DEFAULT 0, -- How many requests were refused.
    refused_at INTEGER,                -- When the newest was refused, or NULL.
    refusal TEXT NOT NULL DEFAULT ''   -- Why it was refused.
) WITHOUT ROWID;

-- The group that a join token names. A row stays as long as the token, or a key from it.
-- Owner: ledger/keys/
CREATE TABLE join_group (
    token TEXT PRIMARY KEY,            -- The ID of the token.
    grp TEXT NOT NULL                  -- The group of workers.
) WITHOUT ROWID;

-- The tokens with which nodes join.
-- Owner: ledger/keys/
CREATE TABLE join_token (
    id TEXT PRIMARY KEY,               -- The ID of the token.
    hash TEXT NOT NULL,                -- The hash of its secret.
    role TEXT NOT NULL,                -- What a node may join as.
    name TEXT NOT NULL,                -- The name that the node must have, or ''.
    created INTEGER NOT NULL,          -- When it was created.
    expires INTEGER NOT NULL,          -- When it expires.
    used INTEGER,                      -- When it was used, or NULL.
    used_by TEXT NOT NULL,             -- The node that used it.
    key TEXT NOT NULL,                 -- The key that identifies that node.
    reusable INTEGER NOT NULL DEFAULT 0 -- 1 if it admits any number of workers.
) WITHOUT ROWID;
CREATE INDEX join_token_by_end ON join_token (expires, id);

-- The ticks of followers that come from an event, and that a pause or an error has stopped.
-- Owner: ledger/runs/
CREATE TABLE kept_tick (
    schedule TEXT NOT NULL,            -- The full name of the schedule.
    tick INTEGER NOT NULL,             -- The tick.
    event INTEGER NOT NULL,            -- The revision of the event.
    run TEXT NOT NULL,                 -- The run that it follows.
    is_due INTEGER NOT NULL,           -- 1 if it was replayed, and waits for the leader.
    at INTEGER NOT NULL,               -- When it was kept.
    PRIMARY KEY (schedule, tick)
) STRICT, WITHOUT ROWID;
CREATE INDEX kept_tick_by_event ON kept_tick (schedule, is_due, event);
CREATE INDEX kept_tick_by_time ON kept_tick (at);

-- The part of `keyspace.bytes` that each account holds. The rest is that of ''.
-- Owner: ledger/keys/
CREATE TABLE key_share (
    account TEXT PRIMARY KEY,          -- The account (`shares.py`).
    bytes INTEGER NOT NULL             -- Its bytes.
) WITHOUT ROWID;

-- The counters of the key space, in one row.
-- Owner: ledger/keys/
CREATE TABLE keyspace (
    id INTEGER PRIMARY KEY CHECK (id = 1), -- Always 1.
    bytes INTEGER NOT NULL,            -- The size of keys and values, with an overhead for each.
    rows INTEGER NOT NULL,             -- The number of rows in `kv_history`.
    row_bytes INTEGER NOT NULL,        -- Their size.
    compacted INTEGER NOT NULL         -- A watch can only start after this revision.
);

-- The keys of the metadata center.
-- Owner: ledger/keys/
CREATE TABLE kv (
    key BLOB PRIMARY KEY,              -- The key, in UTF-8.
    value BLOB NOT NULL,               -- Its value.
    created INTEGER NOT NULL,          -- The revision that created it.
    modified INTEGER NOT NULL,         -- The revision that last changed it.
    version INTEGER NOT NULL,          -- Counts its changes.
    session INTEGER NOT NULL,          -- The session that owns it, or 0.
    account TEXT NOT NULL DEFAULT ''   -- Whose share it counts for, or ''.
) WITHOUT ROWID;
CREATE INDEX kv_of_session ON kv (session) WHERE session != 0;

-- The changes of keys, for watches.
-- Owner: ledger/keys/
CREATE TABLE kv_history (
    revision INTEGER NOT NULL,         -- The revision of the change.
    place INTEGER NOT NULL,            -- Its order within that revision.
    at INTEGER NOT NULL,               -- When it was made.
    key BLOB NOT NULL,                 -- The key.
    value BLOB,                        -- The new value; NULL for a delete.
    created INTEGER NOT NULL,          -- As in `kv`.
    version INTEGER NOT NULL,          -- As in `kv`.
    session INTEGER NOT NULL,          -- As in `kv`.
    PRIMARY KEY (revision, place)
) WITHOUT ROWID;

-- The params of runs that are blobs.
-- Owner: ledger/runs/
CREATE TABLE large_param (
    run TEXT NOT NULL,                 -- The ID of the run.
    name TEXT NOT NULL,                -- The name of the param.
    workflow TEXT NOT NULL,            -- The name of the workflow.
    hash TEXT,                         -- The blob; NULL if the workflow got none from an event.
    size INTEGER NOT NULL,             -- Its size in bytes.
    PRIMARY KEY (run, name)
) STRICT, WITHOUT ROWID;
CREATE INDEX large_param_by_hash ON large_param (hash, workflow);

-- When each workflow last succeeded. A row outlives its run.
-- Owner: ledger/deadlines/
CREATE TABLE last_success (
    workflow TEXT PRIMARY KEY,         -- The name of the workflow.
    at INTEGER NOT NULL                -- When that run ended.
) WITHOUT ROWID;

-- The versions of models whose runs have yet to be traced.
-- Owner: ledger/lineage/
CREATE TABLE lineage_due (
    model TEXT NOT NULL,               -- The name of the model.
    version INTEGER NOT NULL,          -- The version of the model.
    PRIMARY KEY (model, version),
    FOREIGN KEY (model, version) REFERENCES model_version (model, version) ON DELETE CASCADE
) STRICT, WITHOUT ROWID;

-- The runs that a version of a model comes from.
-- Owner: ledger/lineage/
CREATE TABLE lineage_run (
    model TEXT NOT NULL,               -- The name of the model.
    version INTEGER NOT NULL,          -- The version of the model.
    n INTEGER NOT NULL,                -- The position among those runs.
    run TEXT NOT NULL,                 -- The ID of the run.
    workflow TEXT NOT NULL,            -- The name of the workflow.
    data BLOB NOT NULL,                -- A `SourceRun`, as JSON.
    PRIMARY KEY (model, version, n),
    FOREIGN KEY (model, version) REFERENCES model_version (model, version) ON DELETE CASCADE
) STRICT, WITHOUT ROWID;
CREATE INDEX lineage_run_by_run ON lineage_run (run);

-- Since when each lock has had its present holder.
-- Owner: ledger/keys/
CREATE TABLE lock_holder (
    queue BLOB PRIMARY KEY,            -- The prefix of the lock's keys.
    token INTEGER NOT NULL,            -- The holder's fencing token.
    since INTEGER NOT NULL             -- When it got the lock.
) WITHOUT ROWID;

-- The tasks that look for something until it is there (`domain.polling`).
-- Owner: ledger/runs/
CREATE TABLE look (
    run TEXT NOT NULL,                 -- The ID of the run.
    idx INTEGER NOT NULL,              -- The index of the task or element.
    due INTEGER NOT NULL,              -- When it gives up.
    seen TEXT NOT NULL,                -- What the last look said.
    PRIMARY KEY (run, idx)
) WITHOUT ROWID;
CREATE INDEX look_by_due ON look (due);

-- The progress of each task with `map`.
-- Owner: ledger/runs/
CREATE TABLE map (
    run TEXT NOT NULL,                 -- The ID of the run.
    idx INTEGER NOT NULL,              -- The index of the task.
    total INTEGER NOT NULL,            -- The length of its list.
    places INTEGER NOT NULL,           -- How many elements can be open.
    cursor INTEGER NOT NULL,           -- The next element to open.
    open INTEGER NOT NULL,             -- How many are READY, RETRYING or RUNNING.
    done INTEGER NOT NULL,             -- How many are done.
    failed INTEGER NOT NULL,           -- How many have failed.
    since INTEGER NOT NULL,            -- Only successes from this round on count.
    halted TEXT NOT NULL,              -- Why no more are opened, or ''.
    round INTEGER NOT NULL,            -- The round in which it began.
    has_rows INTEGER NOT NULL,         -- 1 if it began with rows in `element`.
    told_retry INTEGER NOT NULL DEFAULT 0, -- 1 if an alert has told of an element's retry.
    told_lost INTEGER NOT NULL DEFAULT 0, -- 1 if an alert has told of an interrupted element.
    PRIMARY KEY (run, idx)
) WITHOUT ROWID;

-- The lists of mapped tasks, in pieces of up to 100 elements.
-- Owner: ledger/runs/
CREATE TABLE map_items (
    run TEXT NOT NULL,                 -- The ID of the run.
    idx INTEGER NOT NULL,              -- The index of the task.
    first INTEGER NOT NULL,            -- The number of the piece's first element.
    items BLOB NOT NULL,               -- The encoded items.
    PRIMARY KEY (run, idx, first)
) WITHOUT ROWID;

-- The values that exist once in a ledger.
-- Owner: ledger/
CREATE TABLE meta (
    key TEXT PRIMARY KEY,              -- Its name, such as `applied_index`, `revision` or `run_seq`.
    value                              -- A number, a text or bytes.
) WITHOUT ROWID;

-- The models. A row stays when all its versions are deleted.
-- Owner: ledger/models/
CREATE TABLE model (
    name TEXT PRIMARY KEY,             -- The name of the model.
    version INTEGER NOT NULL,          -- The highest number that a version has had.
    versions INTEGER NOT NULL,         -- How many versions there are.
    created INTEGER NOT NULL           -- When the newest one was added.
) WITHOUT ROWID;
CREATE INDEX model_deleted ON model (created, name) WHERE versions = 0;

-- The aliases of models.
-- Owner: ledger/models/
CREATE TABLE model_alias (
    model TEXT NOT NULL,               -- The name of the model.
    alias TEXT NOT NULL,               -- The name of the alias.
    version INTEGER NOT NULL,          -- The version that it names.
    before INTEGER,                    -- The one that it named before, or NULL.
    changed INTEGER NOT NULL,          -- When it was moved.
    author TEXT NOT NULL,              -- Who moved it.
    rolled_back INTEGER NOT NULL DEFAULT 0, -- 1 if that was a rollback.
    counts_for TEXT,                   -- Patterns of the workflows that may follow it; NULL for all.
    PRIMARY KEY (model, alias)
) WITHOUT ROWID;

-- The versions to which an alias can be rolled back.
-- Owner: ledger/models/
CREATE TABLE model_alias_past (
    model TEXT NOT NULL,               -- The name of the model.
    alias TEXT NOT NULL,               -- The name of the alias.
    n INTEGER NOT NULL,                -- The order; the highest comes first.
    version INTEGER NOT NULL,          -- The version of the model.
    PRIMARY KEY (model, alias, n)
) WITHOUT ROWID;

-- The blobs of each version of a model: its manifest, and all parts of its files.
-- Owner: ledger/models/
CREATE TABLE model_blob (
    hash TEXT NOT NULL,                -- The blob.
    model TEXT NOT NULL,               -- The name of the model.
    version INTEGER NOT NULL,          -- The version of the model.
    PRIMARY KEY (hash, model, version)
) WITHOUT ROWID;
CREATE INDEX model_blob_by_version ON model_blob (model, version);

-- The versions of models.
-- Owner: ledger/models/
CREATE TABLE model_version (
    model TEXT NOT NULL,               -- The name of the model.
    version INTEGER NOT NULL,          -- The version of the model.
    manifest TEXT NOT NULL,            -- The blob that describes the version.
    format TEXT NOT NULL,              -- The format of the model.
    files INTEGER NOT NULL,            -- The number of files.
    size INTEGER NOT NULL,             -- Their size in bytes.
    base INTEGER,                      -- The version from which it was made, or NULL.
    metrics BLOB NOT NULL,             -- Names with numbers, as JSON.
    origin BLOB,                       -- The attempt that made it, as JSON, or NULL.
    author TEXT NOT NULL,              -- Who added it.
    created INTEGER NOT NULL,          -- When it was created.
    learned INTEGER NOT NULL,          -- 1 if an incremental update made it.
    counts_for TEXT,                   -- Patterns of the workflows that may follow it; NULL for all.
    holdout_at INTEGER,                -- When it was added with a holdout, or NULL.
    holdout_note TEXT NOT NULL DEFAULT '', -- Its score in words, or why it has none; '' until known.
    PRIMARY KEY (model, version)
) WITHOUT ROWID;
CREATE UNIQUE INDEX model_version_by_manifest ON model_version (model, manifest);
CREATE INDEX model_version_learned ON model_version (model, version) WHERE learned;
CREATE INDEX model_version_unscored ON model_version (model, version)
WHERE holdout_at IS NOT NULL AND holdout_note = '' AND NOT learned;

-- The last run of each workflow's newest finished date.
-- Owner: ledger/dates/
CREATE TABLE newest_date (
    workflow TEXT PRIMARY KEY,         -- The name of the workflow.
    date INTEGER NOT NULL,             -- That date.
    run TEXT NOT NULL,                 -- Its last run.
    has_failed INTEGER NOT NULL,       -- 1 if that run failed.
    success_date INTEGER NOT NULL,     -- The newest date among the successes.
    success_seq INTEGER NOT NULL       -- The `seq` of that date's last success.
) STRICT, WITHOUT ROWID;

-- The dates whose writer of partitions had no data.
-- Owner: ledger/runs/
CREATE TABLE no_data (
    name TEXT NOT NULL,                -- The name of the dataset.
    schedule TEXT NOT NULL,            -- The full name of the schedule.
    tick INTEGER NOT NULL,             -- The tick.
    writer TEXT NOT NULL,              -- The path to the task that has `writes`.
    task TEXT NOT NULL,                -- The task in the date's own workflow.
    PRIMARY KEY (name, schedule, tick, writer)
) STRICT, WITHOUT ROWID;

-- The renewals of the node's token. The secret isn't stored.
-- Owner: ledger/access/
CREATE TABLE node_token (
    number INTEGER PRIMARY KEY,        -- The number of the renewal.
    revision INTEGER NOT NULL,         -- Its revision.
    at INTEGER NOT NULL                -- When it was made.
);

-- Notebooks, files and folders.
-- Owner: ledger/notes/
CREATE TABLE note (
    id INTEGER PRIMARY KEY,            -- The ID of the note.
    path TEXT NOT NULL,                -- Its path.
    folder TEXT NOT NULL,              -- The path of its folder; '' is the root.
    kind TEXT NOT NULL,                -- `notebook`, `file` or `folder`.
    version INTEGER NOT NULL,          -- The number of the newest save.
    revision INTEGER NOT NULL,         -- The revision of that save.
    hash TEXT NOT NULL,                -- The blob with its bytes.
    size INTEGER NOT NULL,             -- Its size in bytes.
    created INTEGER NOT NULL,          -- When it was created.
    saved INTEGER NOT NULL,            -- When it was last saved.
    author TEXT NOT NULL,              -- Who saved it last.
    tag TEXT NOT NULL,                 -- A value given with that save.
    deleted INTEGER,                   -- When it was deleted; NULL while it exists.
    origin INTEGER NOT NULL DEFAULT 0, -- As in `note_version`, for the newest save.
    executable INTEGER NOT NULL DEFAULT 0, -- 1 for an executable file.
    is_earlier INTEGER NOT NULL DEFAULT 0 -- 1 if the notebook is older than the first user.
);
CREATE INDEX note_by_folder ON note (folder, path) WHERE deleted IS NULL;
CREATE UNIQUE INDEX note_by_path ON note (path) WHERE deleted IS NULL;
CREATE INDEX note_deleted ON note (deleted, id) WHERE deleted IS NOT NULL;
CREATE INDEX note_deleted_by_path ON note (path, deleted) WHERE deleted IS NOT NULL;

-- The pieces of files that are being uploaded.
-- Owner: ledger/notes/
CREATE TABLE note_piece (
    upload TEXT NOT NULL,              -- The ID of the upload.
    number INTEGER NOT NULL,           -- From 1; -1 for the last piece.
    hash TEXT NOT NULL,                -- The blob of the piece.
    size INTEGER NOT NULL,             -- Its size in bytes.
    at INTEGER NOT NULL,               -- When it came.
    PRIMARY KEY (upload, number)
) WITHOUT ROWID;

-- Blobs that have been released. Servers remove them sooner than other blobs.
-- Owner: ledger/runs/
CREATE TABLE note_released (
    hash TEXT PRIMARY KEY,             -- The blob.
    at INTEGER NOT NULL                -- When it was released.
) WITHOUT ROWID;
CREATE INDEX note_released_by_time ON note_released (at, hash);

-- Whatever loses a reference lists its blob. The largest time stands for one that isn't known yet.
CREATE TRIGGER release_output AFTER DELETE ON output WHEN old.blob NOT NULL
BEGIN INSERT OR REPLACE INTO note_released VALUES (old.blob, 9223372036854775807); END;
CREATE TRIGGER release_outcome AFTER DELETE ON outcome WHEN old.hash NOT NULL
BEGIN INSERT OR REPLACE INTO note_released VALUES (old.hash, 9223372036854775807); END;
CREATE TRIGGER release_param AFTER DELETE ON large_param WHEN old.hash NOT NULL
BEGIN INSERT OR REPLACE INTO note_released VALUES (old.hash, 9223372036854775807); END;
CREATE TRIGGER release_blob_ref AFTER DELETE ON blob_ref
BEGIN INSERT OR REPLACE INTO note_released VALUES (old.hash, 9223372036854775807); END;
CREATE TRIGGER release_run_note AFTER DELETE ON run_note
BEGIN INSERT OR REPLACE INTO note_released VALUES (old.hash, 9223372036854775807); END;
CREATE TRIGGER release_model AFTER DELETE ON model_blob
BEGIN INSERT OR REPLACE INTO note_released VALUES (old.hash, 9223372036854775807); END;
CREATE TRIGGER release_bundle AFTER DELETE ON workflow_version WHEN old.bundle NOT NULL
BEGIN INSERT OR REPLACE INTO note_released VALUES (old.bundle, 9223372036854775807); END;

-- The code of a deleted workflow is needed until its last run has gone.
CREATE TRIGGER release_workflow AFTER UPDATE OF deleted ON workflow
WHEN new.deleted AND NOT old.deleted
BEGIN
    DELETE FROM note_released
    WHERE hash IN (SELECT bundle FROM workflow_version WHERE name = new.name);
    INSERT INTO note_released SELECT DISTINCT bundle, 9223372036854775807 FROM workflow_version
    WHERE name = new.name AND bundle NOT NULL;
END;
CREATE TRIGGER release_run AFTER DELETE ON run
WHEN (SELECT deleted FROM workflow WHERE name = old.workflow)
BEGIN
    INSERT OR REPLACE INTO note_released SELECT bundle, 9223372036854775807 FROM workflow_version
    WHERE name = old.workflow AND version = old.version AND bundle NOT NULL;
END;

-- The totals of all notes, in one row.
-- Owner: ledger/notes/
CREATE TABLE note_state (
    id INTEGER PRIMARY KEY,            -- Always 1.
    size INTEGER NOT NULL,             -- The bytes of all versions; equal ones count once.
    revision INTEGER NOT NULL,         -- The revision of the newest change.
    at INTEGER NOT NULL                -- When that was made.
);

-- The versions of notes that are kept.
-- Owner: ledger/notes/
CREATE TABLE note_version (
    note INTEGER NOT NULL,             -- The ID of the note.
    version INTEGER NOT NULL,          -- The number of the save.
    hash TEXT NOT NULL,                -- The blob with its bytes.
    size INTEGER NOT NULL,             -- Its size in bytes.
    saved INTEGER NOT NULL,            -- When it was saved.
    author TEXT NOT NULL,              -- Who saved it.
    origin INTEGER NOT NULL DEFAULT 0, -- 0 a person, 1 a program in their working copy, 2 a run.
    PRIMARY KEY (note, version)
) WITHOUT ROWID;
CREATE INDEX note_version_hash ON note_version (hash);

-- Messages with one or more alerts.
-- Owner: ledger/alerts/
CREATE TABLE notification (
    id INTEGER PRIMARY KEY,            -- The revision of the event that made it.
    channel TEXT NOT NULL,             -- The name of the connection.
    state TEXT NOT NULL,               -- `sending`, `waiting`, `sent`, `undeliverable` or `stopped`.
    try INTEGER NOT NULL,              -- The number of the newest try, or 0.
    epoch INTEGER NOT NULL,            -- The leadership that made this try.
    next INTEGER,                      -- When the next try is due, or NULL.
    waited INTEGER NOT NULL,           -- The sum of the times between tries.
    repeated INTEGER NOT NULL,         -- 1 if an earlier try may have arrived.
    error TEXT NOT NULL,               -- Why the last try failed.
    alerts INTEGER NOT NULL,           -- The number of alerts, with those only counted.
    test INTEGER NOT NULL,             -- 1 if a user asked for it.
    opened INTEGER NOT NULL,           -- When it was made.
    ended INTEGER,                     -- When it ended, or NULL.
    parts TEXT NOT NULL DEFAULT '',    -- What became of each recipient or event, as JSON, or ''.
    partial INTEGER NOT NULL DEFAULT 0 -- 1 if at least one of those was accepted.
);
CREATE INDEX notification_by_channel ON notification (channel, id);
CREATE INDEX notification_by_end ON notification (ended, id) WHERE ended IS NOT NULL;
CREATE INDEX notification_open ON notification (channel, id) WHERE ended IS NULL;
CREATE INDEX notification_sent ON notification (channel, id) WHERE state = 'sent' AND test = 0;

-- The due dates whose newest run hasn't succeeded. A row can stand for a range of ticks.
-- Owner: ledger/date_states/
CREATE TABLE open_date (
    schedule TEXT NOT NULL,            -- The full name of the schedule.
    tick INTEGER NOT NULL,             -- The first tick.
    last INTEGER NOT NULL,             -- The last tick.
    kind TEXT NOT NULL,                -- Why it hasn't succeeded (`date_states/rows.py`).
    run TEXT NOT NULL DEFAULT '',      -- Its newest run, or ''.
    reason TEXT NOT NULL DEFAULT '',   -- The details, or ''.
    at INTEGER NOT NULL,               -- When the row last changed.
    failures INTEGER NOT NULL DEFAULT 0, -- How often it has failed.
    per TEXT NOT NULL DEFAULT '',      -- The period of a follower with `per`, or ''.
    PRIMARY KEY (schedule, tick, last)
) STRICT, WITHOUT ROWID;

-- Who or what made a run, if that matters later.
-- Owner: ledger/runs/
CREATE TABLE origin (
    run TEXT PRIMARY KEY,              -- The ID of the run.
    schedule TEXT NOT NULL DEFAULT '', -- Its schedule, such as `report/eu`, or ''.
    owner TEXT NOT NULL DEFAULT '',    -- The run or backfill that it belongs to, or ''.
    idx INTEGER NOT NULL DEFAULT 0     -- The index of the task that started it.
) WITHOUT ROWID;
CREATE INDEX origin_by_owner ON origin (owner, idx, run) WHERE owner != '';
CREATE INDEX origin_by_schedule ON origin (schedule, run) WHERE schedule != '';

-- What else is known about an attempt that has ended (`domain.training.outcome`).
-- Owner: ledger/runs/
CREATE TABLE outcome (
    run TEXT NOT NULL,                 -- The ID of the run.
    task INTEGER NOT NULL,             -- The index of the task or element.
    attempt INTEGER NOT NULL,          -- The number of the attempt.
    cause TEXT NOT NULL DEFAULT '',    -- What ended it, or ''.
    blamed INTEGER NOT NULL DEFAULT 0, -- 1 for the member that ended its gang.
    usage BLOB,                        -- The resources that it used, as MessagePack, or NULL.
    summary BLOB,                      -- The summary of what it logged, as MessagePack, or NULL.
    files BLOB,                        -- Its run files, as MessagePack, or NULL.
    hash TEXT,                         -- The blob of those files, or NULL.
    PRIMARY KEY (run, task, attempt)
);
CREATE INDEX outcome_by_hash ON outcome (hash) WHERE hash IS NOT NULL;

-- The results of tasks and elements.
-- Owner: ledger/runs/
CREATE TABLE output (
    run TEXT NOT NULL,                 -- The ID of the run.
    task INTEGER NOT NULL,             -- Its index; negative for a partial output.
    encoding TEXT NOT NULL,            -- How the result is encoded, such as `json`.
    data BLOB,                         -- The result; NULL if it is in `blob`.
    blob TEXT,                         -- The hash of its blob, or NULL.
    size INTEGER NOT NULL,             -- Its size in bytes.
    PRIMARY KEY (run, task)
) WITHOUT ROWID;
CREATE INDEX output_blob ON output (blob) WHERE blob IS NOT NULL;

-- The tasks with `keep` in runs that have succeeded.
-- Owner: ledger/runs/
CREATE TABLE output_expiry (
    run TEXT NOT NULL,                 -- The ID of the run.
    task INTEGER NOT NULL,             -- The index of the task.
    due INTEGER NOT NULL,              -- When its output is released.
    PRIMARY KEY (run, task)
) WITHOUT ROWID;
CREATE INDEX output_expiry_by_due ON output_expiry (due);

-- The lists of requirements of the versions that have had a run. They keep pins from being deleted.
-- Owner: ledger/runs/
CREATE TABLE package_list (
    workflow TEXT NOT NULL,            -- The name of the workflow.
    version INTEGER NOT NULL,          -- The version of the workflow.
    list TEXT NOT NULL,                -- The key of a task's `requires`.
    PRIMARY KEY (workflow, version, list),
    FOREIGN KEY (workflow, version) REFERENCES workflow_version (name, version) ON DELETE CASCADE
) STRICT, WITHOUT ROWID;
CREATE INDEX package_list_by_list ON package_list (workflow, list);

-- The refreshes of each workflow's pins.
-- Owner: ledger/runs/
CREATE TABLE package_refresh (
    workflow TEXT NOT NULL,            -- The name of the workflow.
    generation INTEGER NOT NULL,       -- The lowest `seq` that a run can have after the refresh.
    PRIMARY KEY (workflow, generation)
) STRICT, WITHOUT ROWID;

-- The pins that a list of requirements has resolved to.
-- Owner: ledger/runs/
CREATE TABLE package_resolution (
    workflow TEXT NOT NULL,            -- The name of the workflow.
    generation INTEGER NOT NULL,       -- As in `package_refresh`; 0 before the first refresh.
    list TEXT NOT NULL,                -- The key of a task's `requires`.
    requirements TEXT NOT NULL,        -- The key of those together with its model's.
    platform TEXT NOT NULL,            -- The platform of the worker.
    digest TEXT NOT NULL,              -- The pins in `package_set`.
    model TEXT NOT NULL,               -- The model version that they were resolved for, or ''.
    worker TEXT NOT NULL,              -- The worker that resolved them.
    at INTEGER NOT NULL,               -- When they were recorded.
    grp TEXT NOT NULL,                 -- The group of workers; '' for all groups.
    PRIMARY KEY (workflow, generation, list, requirements, platform, grp)
) STRICT, WITHOUT ROWID;
CREATE INDEX package_resolution_by_digest ON package_resolution (digest);

-- Pinned packages. Workflows with equal pins share a row.
-- Owner: ledger/packages/
CREATE TABLE package_set (
    digest TEXT PRIMARY KEY,           -- The digest of the pins.
    pins BLOB NOT NULL                 -- The pins, as MessagePack.
) STRICT, WITHOUT ROWID;

-- The unfinished dynamic runs whose driver has been parked.
-- Owner: ledger/runs/
CREATE TABLE parked_driver (
    run TEXT PRIMARY KEY,              -- The ID of the run.
    token INTEGER NOT NULL,            -- The fencing token of the attempt that was parked last.
    received INTEGER NOT NULL,         -- How many outcomes it had.
    keeps TEXT NOT NULL,               -- Why it keeps its process.
    state TEXT NOT NULL,               -- A `Parked`.
    resumes_at INTEGER,                -- `received` as of the last suspension, or NULL.
    due INTEGER                        -- When the first timer of a suspended run ends, or NULL.
) STRICT, WITHOUT ROWID;
CREATE INDEX parked_driver_by_due ON parked_driver (due) WHERE due IS NOT NULL;

-- The blobs of each partition's content.
-- Owner: ledger/datasets/
CREATE TABLE partition_blob (
    content INTEGER NOT NULL,          -- The ID in `partition_content`.
    hash TEXT NOT NULL,                -- The blob.
    PRIMARY KEY (content, hash)
) STRICT, WITHOUT ROWID;
CREATE INDEX partition_blob_by_hash ON partition_blob (hash);

-- The partitions that a writer names, from when it is ready until it ends.
-- Owner: ledger/datasets/
CREATE TABLE partition_claim (
    run TEXT NOT NULL,                 -- The ID of the run.
    idx INTEGER NOT NULL,              -- The index of the task or element.
    name TEXT NOT NULL,                -- The name of the dataset.
    part TEXT NOT NULL,                -- The name of the partition.
    trial TEXT NOT NULL,               -- The trial or draft whose version it is; '' for a real one.
    line TEXT NOT NULL,                -- Where its versions go.
    state TEXT NOT NULL,               -- `wanted`, `held` by its attempt, or `kept` for its retry.
    session INTEGER NOT NULL,          -- The session of its last attempt, or 0.
    n INTEGER NOT NULL,                -- That attempt's number in the session, or 0.
    PRIMARY KEY (run, idx, name, part)
) STRICT, WITHOUT ROWID;
CREATE INDEX partition_claim_by_part ON partition_claim (name, trial, part, state);
CREATE INDEX partition_claim_held ON partition_claim (name, trial, line) WHERE state = 'held';

-- The files of a partition. Publishing and going back only copy the ID.
-- Owner: ledger/datasets/
CREATE TABLE partition_content (
    id INTEGER PRIMARY KEY,            -- The ID of the content.
    name TEXT NOT NULL,                -- The name of the dataset.
    path TEXT NOT NULL,                -- Its path, as its writer spelled it.
    hash TEXT NOT NULL,                -- The blob of its root index.
    size INTEGER NOT NULL,             -- Its size in bytes.
    files INTEGER NOT NULL,            -- The number of files.
    fingerprint BLOB NOT NULL,         -- A hash of the files that ignores their times.
    position TEXT NOT NULL             -- A key for sorting (`position_of`).
) STRICT;
CREATE INDEX partition_content_by_position ON partition_content (name, position);

-- The versions of which a private version has only its differences.
-- Owner: ledger/runs/
CREATE TABLE partition_layer (
    name TEXT NOT NULL,                -- The name of the dataset.
    line TEXT NOT NULL,                -- As `trial` in `dataset_version`.
    version INTEGER NOT NULL,          -- The private version.
    position INTEGER NOT NULL,         -- The order of the layers; 0 is the lowest.
    base_line TEXT NOT NULL,           -- The line of `base`.
    base INTEGER NOT NULL,             -- The version below.
    PRIMARY KEY (name, line, version, position)
) STRICT, WITHOUT ROWID;
CREATE INDEX partition_layer_by_base ON partition_layer (name, base_line, base);

-- Changes of partitions that arrive in pieces before their commit.
-- Owner: ledger/runs/
CREATE TABLE partition_stage (
    id INTEGER PRIMARY KEY,            -- The ID of the stage.
    name TEXT NOT NULL,                -- The name of the dataset.
    key TEXT,                          -- Tells it from others; NULL once it can't be committed.
    at INTEGER NOT NULL,               -- When the last piece came.
    depth INTEGER,                     -- The depth of partitions that an attempt offered, or NULL.
    count INTEGER,                     -- How many changes it offered, or NULL.
    UNIQUE (name, key)
) STRICT;

-- The changes in each stage.
-- Owner: ledger/datasets/
CREATE TABLE partition_staged (
    stage INTEGER NOT NULL,            -- The ID in `partition_stage`.
    part TEXT NOT NULL,                -- The name of the partition.
    content INTEGER NOT NULL,          -- The ID in `partition_content`, if it is above 0.
    PRIMARY KEY (stage, part)
) STRICT, WITHOUT ROWID;

-- The deleted versions that `SweepPartitions` has yet to look at.
-- Owner: ledger/runs/
CREATE TABLE partition_sweep (
    name TEXT NOT NULL,                -- The name of the dataset.
    line TEXT NOT NULL,                -- As `trial` in `dataset_version`.
    version INTEGER NOT NULL,          -- The deleted version.
    PRIMARY KEY (name, line, version)
) STRICT, WITHOUT ROWID;

-- The contents that nothing refers to, which `SweepPartitions` deletes.
-- Owner: ledger/runs/
CREATE TABLE partition_unused (
    content INTEGER PRIMARY KEY        -- The ID in `partition_content`.
) STRICT;

-- How readers saw partitions before apply version 15. Only old runs have rows.
-- Owner: ledger/runs/
CREATE TABLE partition_view (
    run TEXT NOT NULL,                 -- The ID of the run.
    idx INTEGER NOT NULL,              -- The index of the task or element.
    name TEXT NOT NULL,                -- The name of the dataset.
    viewpoint TEXT NOT NULL,           -- A `Viewpoint`, as JSON.
    PRIMARY KEY (run, idx, name)
) STRICT, WITHOUT ROWID;

-- What each date has left in a partition, as layers (`domain/datasets/layers.py`).
-- Owner: ledger/runs/
CREATE TABLE partition_write (
    name TEXT NOT NULL,                -- The name of the dataset.
    line TEXT NOT NULL,                -- '' or a draft's line.
    part TEXT NOT NULL,                -- A partition, or a folder with a slash at its end.
    position INTEGER NOT NULL,         -- The order of the layers, from the lowest.
    date INTEGER NOT NULL,             -- The date; for a floor, the latest date below it.
    workflow TEXT NOT NULL,            -- The writer's workflow; '' for a floor.
    schedule TEXT NOT NULL,            -- The full name of the schedule.
    via TEXT NOT NULL,                 -- The path of the task; '' if unknown.
    replaces INTEGER NOT NULL,         -- 1 unless it builds on what is below it.
    params TEXT NOT NULL,              -- A hash of the run's params.
    top TEXT NOT NULL,                 -- That run.
    content INTEGER NOT NULL,          -- The ID in `partition_content`, `ABSENT` or `EXPIRED`.
    since INTEGER NOT NULL,            -- The version in which the task first wrote it.
    version INTEGER NOT NULL,          -- The version in which it last did.
    lag INTEGER NOT NULL,              -- How much later the last tick is that its run waited for.
    PRIMARY KEY (name, line, part, position)
) STRICT, WITHOUT ROWID;
CREATE INDEX partition_write_by_content ON partition_write (content) WHERE content > 0;
CREATE INDEX partition_write_by_date ON partition_write (workflow, date, name, via);

-- The rows of `dataset_version` that are partitioned.
-- Owner: ledger/runs/
CREATE TABLE partitioned_version (
    name TEXT NOT NULL,                -- The name of the dataset.
    line TEXT NOT NULL,                -- As `trial` in `dataset_version`.
    version INTEGER NOT NULL,          -- The number of the version.
    depth INTEGER NOT NULL,            -- How many levels of folders make a partition.
    count INTEGER NOT NULL,            -- The number of partitions, without the loose files.
    since INTEGER NOT NULL,            -- The version from which the line has been partitioned.
    PRIMARY KEY (name, line, version)
) STRICT, WITHOUT ROWID;

-- The runs whose newest cancel, pause or resume hasn't reached all their sub-runs.
-- Owner: ledger/runs/
CREATE TABLE passing (
    run TEXT PRIMARY KEY,              -- The ID of the run.
    reached INTEGER NOT NULL           -- The last task whose sub-run it has reached, or -1.
) WITHOUT ROWID;

-- The shapes that links to a dataset's partitions have had (`named_partitions.py`).
-- Owner: ledger/runs/
CREATE TABLE pattern_shape (
    name TEXT NOT NULL,                -- The name of the dataset.
    shape TEXT NOT NULL,               -- A `Shape`, as JSON.
    PRIMARY KEY (name, shape)
) STRICT, WITHOUT ROWID;

-- The runs that the pause of their workflow has paused, because they hadn't started a task.
-- Owner: ledger/runs/
CREATE TABLE paused_with_workflow (
    run TEXT PRIMARY KEY REFERENCES run (id) ON DELETE CASCADE -- The ID of the run.
) STRICT, WITHOUT ROWID;

-- The workflows and tasks that a wait with a `period` has asked for.
-- Owner: ledger/dates/
CREATE TABLE period_name (
    workflow TEXT NOT NULL,            -- The name of the workflow.
    task TEXT NOT NULL,                -- The name of the task; '' for the workflow.
    PRIMARY KEY (workflow, task)
) STRICT, WITHOUT ROWID;

-- The newest run in each quarter of an hour, for the names in `period_name`. A row outlives its
-- run.
-- Owner: ledger/dates/
CREATE TABLE period_run (
    name TEXT NOT NULL,                -- The workflow or task.
    quarter INTEGER NOT NULL,          -- The number of the quarter of an hour.
    tick INTEGER NOT NULL,             -- The tick of the run.
    run TEXT NOT NULL,                 -- The ID of the run.
    state TEXT NOT NULL,               -- See `period_runs.py`.
    revision INTEGER NOT NULL,         -- The revision at which that changed.
    stamp INTEGER NOT NULL DEFAULT 0,  -- As in `data`, for runs without a planned tick.
    PRIMARY KEY (name, quarter)
) STRICT, WITHOUT ROWID;

-- The users. They are never deleted.
-- Owner: ledger/access/
CREATE TABLE person (
    name TEXT PRIMARY KEY,             -- The name of the user.
    stamp INTEGER NOT NULL,            -- Changes with their rights and those of their groups.
    created INTEGER NOT NULL,          -- When it was created.
    can_login INTEGER NOT NULL,        -- 0 for the user of a program.
    password BLOB,                     -- The encrypted hash of the password, or NULL.
    password_key TEXT,                 -- The vault key that opens it, or NULL.
    issuer TEXT NOT NULL DEFAULT '',   -- The OpenID Connect provider, or ''.
    subject TEXT NOT NULL DEFAULT '',  -- The identity at that provider, or ''.
    groups TEXT NOT NULL DEFAULT '[]', -- The groups that the provider last named, as JSON.
    last_login INTEGER,                -- When they last logged in, or NULL.
    disabled INTEGER NOT NULL DEFAULT 0 -- 1 if the user is disabled.
) WITHOUT ROWID;
CREATE UNIQUE INDEX person_by_identity ON person (issuer, subject) WHERE issuer <> '';

-- The pools, which limit how many attempts use a resource.
-- Owner: ledger/runs/
CREATE TABLE pool (
    name TEXT PRIMARY KEY,             -- The name of the pool.
    places INTEGER NOT NULL,           -- How many places can be in use.
    used INTEGER NOT NULL,             -- How many live attempts have; it can exceed `places`.
    changed INTEGER NOT NULL,          -- When it was last changed.
    author TEXT NOT NULL,              -- Who changed it.
    rate TEXT NOT NULL DEFAULT '',     -- Such as `60/1m`, or ''.
    started INTEGER NOT NULL DEFAULT 0 -- With a rate, when the last attempt started.
) WITHOUT ROWID;

-- The versions of workflows that have tasks in a pool.
-- Owner: ledger/pools/
CREATE TABLE pool_version (
    pool TEXT NOT NULL,                -- The name of the pool.
    workflow TEXT NOT NULL,            -- The name of the workflow.
    version INTEGER NOT NULL,          -- The version of the workflow.
    batched TEXT NOT NULL DEFAULT '',  -- A task that has `batch` and uses the pool, or ''.
    PRIMARY KEY (pool, workflow, version)
) WITHOUT ROWID;

-- Each time that an alias was moved to a version of a model.
-- Owner: ledger/lineage/
CREATE TABLE promotion (
    model TEXT NOT NULL,               -- The name of the model.
    version INTEGER NOT NULL,          -- The version of the model.
    at INTEGER NOT NULL,               -- When it was moved.
    alias TEXT NOT NULL,               -- The name of the alias.
    author TEXT NOT NULL,              -- Who moved it.
    PRIMARY KEY (model, version, at, alias),
    FOREIGN KEY (model, version) REFERENCES model_version (model, version) ON DELETE CASCADE
) STRICT, WITHOUT ROWID;

-- The pruned workflows whose dates are only hidden.
-- Owner: ledger/dates/
CREATE TABLE pruned_workflow (
    workflow TEXT PRIMARY KEY,         -- The name of the workflow.
    version INTEGER NOT NULL,          -- Its newest version at that time.
    source TEXT NOT NULL,              -- The project that pruned it.
    number INTEGER NOT NULL,           -- The project's number before that.
    at INTEGER NOT NULL                -- When it was pruned.
) STRICT, WITHOUT ROWID;

-- What the work of a team may use at once.
-- Owner: ledger/quotas/
CREATE TABLE quota (
    pattern TEXT PRIMARY KEY,          -- The names of the team.
    slots INTEGER,                     -- Slots; NULL sets no limit.
    gpus INTEGER,                      -- Whole GPUs; NULL sets no limit.
    priority INTEGER                   -- A higher priority counts as this one; NULL sets no limit.
) WITHOUT ROWID;

-- What a repair has besides its row in `backfill`.
-- Owner: ledger/backfills/
CREATE TABLE repair (
    id TEXT PRIMARY KEY REFERENCES backfill (id) ON DELETE CASCADE, -- The ID in `backfill`.
    scope BLOB NOT NULL,               -- What it repairs, as JSON.
    is_open INTEGER NOT NULL,          -- 0 after the leader has ended it.
    until INTEGER NOT NULL             -- The newest tick that it is about.
) STRICT;

-- The dates that a repair has run, or has had to leave.
-- Owner: ledger/backfills/
CREATE TABLE repair_date (
    repair TEXT NOT NULL REFERENCES backfill (id) ON DELETE CASCADE, -- The ID in `backfill`.
    schedule TEXT NOT NULL,            -- The full name of the schedule.
    tick INTEGER NOT NULL,             -- The tick.
    run TEXT NOT NULL,                 -- Its newest run, or ''.
    state TEXT NOT NULL,               -- What has become of the date.
    runs INTEGER NOT NULL,             -- The number of runs.
    was TEXT NOT NULL,                 -- The state in which the repair found it.
    reason TEXT NOT NULL,              -- Why it has this state, or ''.
    at INTEGER NOT NULL,               -- When the row was written.
    PRIMARY KEY (repair, schedule, tick)
) STRICT, WITHOUT ROWID;
CREATE INDEX repair_date_by_date ON repair_date (schedule, tick);
CREATE INDEX repair_date_by_run ON repair_date (run);

-- The versions of unpartitioned datasets that belong to one date, because a task replaced the data.
-- Owner: ledger/runs/
CREATE TABLE replaced_version (
    name TEXT NOT NULL,                -- The name of the dataset.
    line TEXT NOT NULL,                -- As `trial` in `dataset_version`.
    version INTEGER NOT NULL,          -- The number of the version.
    schedule TEXT NOT NULL,            -- The full name of the schedule.
    via TEXT NOT NULL,                 -- The path of that task.
    PRIMARY KEY (name, line, version)
) STRICT, WITHOUT ROWID;

-- The unfinished runs of services.
-- Owner: ledger/services/
CREATE TABLE replica (
    service TEXT NOT NULL,             -- The name of the service.
    run TEXT NOT NULL,                 -- The ID of the run.
    version INTEGER NOT NULL,          -- The newest version with the content of the run.
    outdated INTEGER NOT NULL,         -- 1 if the service was restarted since.
    stopping INTEGER,                  -- When its end was requested, or NULL.
    leaving INTEGER,                   -- Since when it gets no new requests, or NULL.
    ends_for TEXT,                     -- Why it ends after its open requests, or NULL.
    PRIMARY KEY (service, run)
) WITHOUT ROWID;

-- The runs that reuse results of another run.
-- Owner: ledger/runs/
CREATE TABLE rerun (
    run TEXT PRIMARY KEY,              -- The ID of the run.
    source TEXT NOT NULL,              -- That other run.
    selection TEXT NOT NULL            -- What runs again, as the text of a `Selection`.
) WITHOUT ROWID;
CREATE INDEX rerun_by_source ON rerun (source);

-- The earlier sub-runs of a rerun's tasks and elements.
-- Owner: ledger/runs/
CREATE TABLE rerun_child (
    run TEXT NOT NULL,                 -- The ID of the run.
    idx INTEGER NOT NULL,              -- The index of the task or element.
    source TEXT NOT NULL,              -- The earlier sub-run.
    selection TEXT NOT NULL,           -- What its rerun repeats; '' if its result was reused.
    PRIMARY KEY (run, idx)
) WITHOUT ROWID;

-- The recorded calls that a dynamic rerun can match.
-- Owner: ledger/runs/
CREATE TABLE rerun_offer (
    run TEXT NOT NULL,                 -- The ID of the run.
    position INTEGER NOT NULL,         -- The order of the calls.
    task TEXT NOT NULL,                -- What was called.
    arguments TEXT NOT NULL,           -- A digest that covers the results among the arguments.
    action TEXT NOT NULL,              -- That of the plan's step, or `resume`.
    source TEXT NOT NULL,              -- The run of the earlier call.
    idx INTEGER,                       -- Its element, or NULL.
    name TEXT NOT NULL,                -- Its name.
    state TEXT NOT NULL,               -- Its state.
    ended INTEGER,                     -- When it ended, or NULL.
    taken INTEGER,                     -- The number of the new call that matched it, or NULL.
    PRIMARY KEY (run, position)
) WITHOUT ROWID;
CREATE INDEX rerun_offer_by_call ON rerun_offer (run, arguments, task, position) WHERE taken IS NULL;
CREATE INDEX rerun_offer_by_task ON rerun_offer (run, task, position) WHERE taken IS NULL;
CREATE INDEX rerun_offer_rerunning ON rerun_offer (run, taken)
    WHERE taken IS NOT NULL AND action != 'reuse' AND idx IS NOT NULL;

-- The groups of workers that only some names may use.
-- Owner: ledger/reservations/
CREATE TABLE reserved_group (
    name TEXT NOT NULL,                -- The name of the group.
    pattern TEXT NOT NULL,             -- The names that may use it.
    author TEXT NOT NULL,              -- Who reserved it.
    created INTEGER NOT NULL,          -- When it was created.
    PRIMARY KEY (name, pattern)
) WITHOUT ROWID;

-- What a booked task keeps from its first attempt on.
-- Owner: ledger/runs/
CREATE TABLE restart (
    run TEXT NOT NULL,                 -- The ID of the run.
    idx INTEGER NOT NULL,              -- The index of the task or element.
    since INTEGER NOT NULL,            -- When it first became ready.
    memory INTEGER NOT NULL,           -- The memory of its next attempt in bytes, or 0.
    folder TEXT NOT NULL,              -- The ID of the checkpoint directory, or ''.
    checkpoints TEXT NOT NULL,         -- Its folder there.
    members TEXT NOT NULL,             -- `HOST:PORT` of the newest attempt's members, as JSON.
    blamed BLOB,                       -- While a gang stops, the end that decides so far.
    setbacks INTEGER NOT NULL DEFAULT 0, -- How often in a row a worker has ended the gang.
    PRIMARY KEY (run, idx)
) WITHOUT ROWID;

-- The newest restore from a backup.
-- Owner: ledger/restores/
CREATE TABLE restore (
    id INTEGER PRIMARY KEY,            -- The key of the only row.
    revision INTEGER NOT NULL,         -- The last revision of its snapshot.
    started INTEGER,                   -- When the restored cluster first had a leader, or NULL.
    holds INTEGER NOT NULL             -- 1 while new runs for old ticks and events are held.
);

-- The backfills that were unfinished in a restored snapshot.
-- Owner: ledger/restores/
CREATE TABLE restored_backfill (
    id TEXT PRIMARY KEY                -- The ID of the backfill.
) WITHOUT ROWID;

-- The schedules of a restored snapshot.
-- Owner: ledger/restores/
CREATE TABLE restored_schedule (
    name TEXT PRIMARY KEY,             -- The full name of the schedule.
    first INTEGER NOT NULL             -- Its earliest tick that the original cluster may have run.
) WITHOUT ROWID;

-- The results of maps that need other blobs. Their rows in `blob_ref` belong to the list.
-- Owner: ledger/outputs/
CREATE TABLE result_list (
    hash TEXT NOT NULL,                -- The hash of the list.
    run TEXT NOT NULL,                 -- The run in which it was collected.
    task INTEGER NOT NULL,             -- The index of its task.
    PRIMARY KEY (hash, run, task)
) WITHOUT ROWID;

-- The runs of workflows.
-- Owner: ledger/runs/
CREATE TABLE run (
    id TEXT PRIMARY KEY,               -- The ID of the run.
    seq INTEGER NOT NULL,              -- A number that increases with each run.
    workflow TEXT NOT NULL,            -- The name of the workflow.
    version INTEGER NOT NULL,          -- The version of the workflow.
    state TEXT NOT NULL,               -- A `RunState`.
    reason TEXT NOT NULL,              -- Why it has this state, or ''.
    params BLOB NOT NULL,              -- Its params, as JSON.
    request TEXT NOT NULL,             -- A hash of the request, by which a repetition is detected.
    priority INTEGER NOT NULL,         -- Higher ones leave the queue first.
    tick INTEGER NOT NULL,             -- The time that it stands for.
    created INTEGER NOT NULL,          -- When it was created.
    started INTEGER,                   -- When it left the queue, or NULL.
    ended INTEGER,                     -- When it ended, or NULL.
    tasks INTEGER NOT NULL,            -- The number of tasks.
    remaining INTEGER NOT NULL,        -- How many of them are unfinished.
    failed INTEGER NOT NULL,           -- 1 after a task has failed.
    round INTEGER NOT NULL,            -- 1, increased by every retry of the run.
    expires INTEGER,                   -- When its timeout passes, or NULL.
    expired INTEGER NOT NULL,          -- 1 after it has passed.
    alone INTEGER NOT NULL DEFAULT 0,  -- 1 if it only starts when its workflow has no active run.
    ruled INTEGER NOT NULL DEFAULT 0,  -- 1 if its tasks follow `domain.flow.rules`.
    hard INTEGER NOT NULL DEFAULT 0,   -- 1 if it was cancelled without its cleanup tasks.
    edits INTEGER NOT NULL DEFAULT 0,  -- How often users have set tasks after its end.
    open_rounds INTEGER NOT NULL DEFAULT 0, -- How many rounds began before it had a team.
    is_earlier INTEGER NOT NULL DEFAULT 0 -- 1 if unfinished at the first user, and its workflow has 0.
) WITHOUT ROWID;
CREATE INDEX run_by_end ON run (ended) WHERE ended IS NOT NULL;
CREATE UNIQUE INDEX run_by_seq ON run (seq);
CREATE INDEX run_by_state ON run (state, seq);
CREATE INDEX run_by_workflow ON run (workflow, seq);
CREATE INDEX run_by_workflow_state ON run (workflow, state, seq);
CREATE INDEX run_queued ON run (workflow, priority DESC, seq) WHERE state = 'QUEUED';

-- The users and tasks that started or retried a run.
-- Owner: ledger/access/
CREATE TABLE run_author (
    run TEXT NOT NULL REFERENCES run (id) ON DELETE CASCADE, -- The ID of the run.
    who TEXT NOT NULL,                 -- Who did it, as the history names them.
    user TEXT NOT NULL,                -- The user behind that.
    sender TEXT NOT NULL,              -- The run of the task that did it, or ''.
    PRIMARY KEY (run, who, sender)
) WITHOUT ROWID;

-- The versions of the workflows that a run calls, fixed when it is created.
-- Owner: ledger/runs/
CREATE TABLE run_callee (
    run TEXT NOT NULL,                 -- The ID of the run.
    callee TEXT NOT NULL,              -- The called workflow.
    callee_version INTEGER NOT NULL,   -- Its version.
    is_replaced INTEGER NOT NULL,      -- 1 if it had been published without its caller by then.
    PRIMARY KEY (run, callee)
) STRICT, WITHOUT ROWID;
CREATE INDEX run_callee_by_callee ON run_callee (callee, callee_version);

-- What a run loads, for `tick.covered`.
-- Owner: ledger/tick_windows/
CREATE TABLE run_coverage (
    run TEXT PRIMARY KEY,              -- The ID of the run.
    schedule TEXT NOT NULL,            -- Whose coverage its success extends, or ''.
    start INTEGER,                     -- The start of what it loads; NULL if unknown.
    covered INTEGER                    -- Its `tick.covered`; NULL for its window's start, or until it starts.
) STRICT, WITHOUT ROWID;

-- The runs that may take only a certain time, and the runs that were late.
-- Owner: ledger/deadlines/
CREATE TABLE run_deadline (
    run TEXT PRIMARY KEY,              -- The ID of the run.
    due INTEGER,                       -- When that time is over; NULL after it was reported.
    late TEXT NOT NULL                 -- What was reported, or ''.
) WITHOUT ROWID;
CREATE INDEX run_deadline_due ON run_deadline (due, run) WHERE due IS NOT NULL;

-- The ticks of other workflows, or the partitions, that a run has used.
-- Owner: ledger/runs/
CREATE TABLE run_link (
    run TEXT NOT NULL,                 -- The ID of the run.
    via TEXT NOT NULL,                 -- The path of the task that waited; '' if the run followed.
    used TEXT NOT NULL,                -- A workflow, a task, or `#` and partitions.
    first INTEGER NOT NULL,            -- The first tick that was used.
    last INTEGER NOT NULL,             -- The last one.
    seen INTEGER NOT NULL,             -- The revision at which it saw them; -1 until its wait ends.
    open TEXT NOT NULL,                -- The schedule whose period has yet to be computed, or ''.
    PRIMARY KEY (run, via, used, first)
) STRICT, WITHOUT ROWID;
CREATE INDEX run_link_of_pattern ON run_link (first) WHERE used GLOB '#*[*]*';
CREATE INDEX run_link_of_range ON run_link (used, last) WHERE last > first;
CREATE INDEX run_link_of_tick ON run_link (used, first) WHERE last = first;
CREATE INDEX run_link_open ON run_link (open) WHERE open != '';

-- The version of a model that each task applies, fixed when the run is created.
-- Owner: ledger/models/
CREATE TABLE run_model (
    run TEXT NOT NULL,                 -- The ID of the run.
    task INTEGER NOT NULL,             -- The index of the task.
    model TEXT NOT NULL,               -- The name of the model.
    version INTEGER NOT NULL,          -- The version of the model.
    PRIMARY KEY (run, task)
) WITHOUT ROWID;
CREATE INDEX run_model_by_version ON run_model (model, version);

-- The version of the note that each notebook task executes, fixed when the run is created.
-- Owner: ledger/notes/
CREATE TABLE run_note (
    run TEXT NOT NULL,                 -- The ID of the run.
    task INTEGER NOT NULL,             -- The index of the task.
    version INTEGER NOT NULL,          -- The version of the note.
    hash TEXT NOT NULL,                -- The blob with its bytes.
    size INTEGER NOT NULL,             -- Its size in bytes.
    author TEXT NOT NULL DEFAULT '',   -- Who saved it; '' if unknown.
    PRIMARY KEY (run, task)
) WITHOUT ROWID;
CREATE INDEX run_note_hash ON run_note (hash);

-- The results and files of other runs that a run's tasks have read.
-- Owner: ledger/lineage/
CREATE TABLE run_read (
    run TEXT NOT NULL REFERENCES run (id) ON DELETE CASCADE, -- The ID of the run.
    source TEXT NOT NULL,              -- The other run.
    task TEXT NOT NULL,                -- The task there.
    PRIMARY KEY (run, source, task)
) STRICT, WITHOUT ROWID;

-- The runs that stand for a planned tick, whatever became of them.
-- Owner: ledger/runs/
CREATE TABLE run_tick (
    run TEXT PRIMARY KEY,              -- The ID of the run.
    workflow TEXT NOT NULL,            -- The name of the workflow.
    tick INTEGER NOT NULL,             -- The tick.
    schedule TEXT NOT NULL DEFAULT '', -- Its full name if the workflow has several, otherwise ''.
    backfill TEXT NOT NULL DEFAULT ''  -- The backfill that the run belongs to, or ''.
) WITHOUT ROWID;
CREATE INDEX run_tick_by_tick ON run_tick (workflow, tick, run);

-- The warnings of runs.
-- Owner: ledger/runs/
CREATE TABLE run_warning (
    run TEXT NOT NULL,                 -- The ID of the run.
    number INTEGER NOT NULL,           -- The order of the warnings.
    task INTEGER NOT NULL,             -- The index of the task; -1 for the whole run.
    label TEXT NOT NULL,               -- The task or element that first had this text.
    attempt INTEGER NOT NULL,          -- Its attempt.
    text TEXT NOT NULL,                -- The warning.
    count INTEGER NOT NULL,            -- How many attempts had it.
    PRIMARY KEY (run, number)
) WITHOUT ROWID;

-- The stored windows of runs. A window ends at `run.tick`.
-- Owner: ledger/runs/
CREATE TABLE run_window (
    run TEXT PRIMARY KEY,              -- The ID of the run.
    tz TEXT NOT NULL,                  -- The time zone.
    start INTEGER,                     -- The tick before, or NULL.
    schedule TEXT NOT NULL             -- The schedule that it comes from.
) WITHOUT ROWID;

-- The schedules, and how far they are planned.
-- Owner: ledger/runs/
CREATE TABLE schedule (
    workflow TEXT PRIMARY KEY,         -- The full name of the schedule, such as `report/eu`.
    version INTEGER NOT NULL,          -- The version of the workflow that defines it.
    paused INTEGER NOT NULL,           -- 1 while it is paused.
    paused_by TEXT NOT NULL,           -- Who or what paused it.
    next_tick INTEGER,                 -- The planned tick, or NULL.
    since INTEGER,                     -- Later ticks have yet to be planned; NULL once they are.
    paused_until INTEGER,              -- When the pause ends by itself, or NULL.
    with_project INTEGER NOT NULL DEFAULT 0 -- 1 if only the pause of its project keeps it paused.
) WITHOUT ROWID;

-- The periods in which a service had a version of a model. A row outlives the version.
-- Owner: ledger/services/
CREATE TABLE served (
    service TEXT NOT NULL,             -- The name of the service.
    n INTEGER NOT NULL,                -- The number of the period.
    model TEXT NOT NULL,               -- The name of the model.
    version INTEGER NOT NULL,          -- The version of the model.
    alias TEXT NOT NULL,               -- The alias that named the version, or ''.
    canary INTEGER NOT NULL,           -- 1 while it was being rolled out.
    revision INTEGER NOT NULL,         -- The version of the service.
    began INTEGER NOT NULL,            -- When the period began.
    ended INTEGER,                     -- When it ended, or NULL.
    PRIMARY KEY (service, n)
) STRICT, WITHOUT ROWID;
CREATE INDEX served_by_version ON served (model, version);
CREATE INDEX served_now ON served (service) WHERE ended IS NULL;

-- The services. Each is also a workflow with the same name.
-- Owner: ledger/services/
CREATE TABLE service (
    name TEXT PRIMARY KEY,             -- The name of the service.
    version INTEGER NOT NULL,          -- The version that it is or was last updated to.
    first INTEGER NOT NULL,            -- Its first version; older ones belong to a deleted namesake.
    live INTEGER NOT NULL,             -- The newest version of which enough replicas answered, or 0.
    replicas INTEGER NOT NULL,         -- How many are wanted, also while it is stopped.
    stopped INTEGER NOT NULL,          -- 1 while it is stopped.
    updating INTEGER NOT NULL,         -- 1 until enough replicas of `version` answer.
    failing INTEGER NOT NULL,          -- 1 while they crash and none answers.
    token_number INTEGER NOT NULL,     -- See `auth/endpoints.py`.
    applied_at INTEGER NOT NULL,       -- When it was last published.
    step INTEGER NOT NULL DEFAULT 0,   -- The present step of an update, from 1; 0 without one.
    step_since INTEGER NOT NULL DEFAULT 0, -- When that step began.
    paused INTEGER NOT NULL DEFAULT 0, -- 1 while no next step follows by itself.
    rejected TEXT,                     -- Why `version` was rejected, or NULL.
    follows INTEGER NOT NULL DEFAULT 0, -- 1 if its model's alias has moved during an update.
    scaled_for TEXT,                   -- Why it has this many replicas; NULL unless it scales.
    errors TEXT,                       -- How many requests failed; NULL while callers get no errors.
    preflight TEXT NOT NULL DEFAULT '', -- How far the check of `version` has come, or ''.
    embeds INTEGER NOT NULL DEFAULT 0  -- 1 if the live model computes embeddings.
) WITHOUT ROWID;

-- The newest events of each service.
-- Owner: ledger/services/
CREATE TABLE service_event (
    service TEXT NOT NULL,             -- The name of the service.
    revision INTEGER NOT NULL,         -- The revision of the event.
    at INTEGER NOT NULL,               -- When it happened.
    data BLOB NOT NULL,                -- The event, as JSON.
    PRIMARY KEY (service, revision)
) WITHOUT ROWID;

-- The services that have failed, until the next crash after a time without any.
-- Owner: ledger/alerts/
CREATE TABLE service_failure (
    service TEXT PRIMARY KEY,          -- The name of the service.
    times INTEGER NOT NULL,            -- How often it has failed.
    crashed INTEGER NOT NULL           -- When a replica last crashed.
) WITHOUT ROWID;

-- The versions that are updated to in steps, until they have had enough requests.
-- Owner: ledger/services/
CREATE TABLE service_probation (
    service TEXT NOT NULL,             -- The name of the service.
    version INTEGER NOT NULL,          -- The version of the service.
    previous INTEGER NOT NULL,         -- The version that it returns to if this one fails its gates.
    is_repeated INTEGER NOT NULL DEFAULT 0, -- 1 once it has gone back to its first step.
    PRIMARY KEY (service, version)
) STRICT, WITHOUT ROWID;

-- All runs of services that aren't deleted yet (`old_versions.py`).
-- Owner: ledger/services/
CREATE TABLE service_run (
    run TEXT PRIMARY KEY,              -- The ID of the run.
    service TEXT NOT NULL,             -- The name of the service.
    version INTEGER NOT NULL           -- The version of the service.
) WITHOUT ROWID;
CREATE INDEX service_run_by_version ON service_run (service, version);

-- The versions to which a rollback never returns. All but the key is NULL without a rollback.
-- Owner: ledger/services/
CREATE TABLE service_withdrawn (
    service TEXT NOT NULL,             -- The name of the service.
    version INTEGER NOT NULL,          -- The version of the service.
    at INTEGER,                        -- When it was rolled back.
    author TEXT,                       -- Who did that.
    restored INTEGER,                  -- The version that the rollback created.
    change TEXT,                       -- Such as `churn@2 → churn@1`.
    file TEXT,                         -- The definition's fingerprint, while applying it does nothing.
    refused INTEGER,                   -- The rolled back model version, if its alias still named it.
    PRIMARY KEY (service, version)
) WITHOUT ROWID;

-- The sessions of workers. A worker's name has at most one live session.
-- Owner: ledger/runs/
CREATE TABLE session (
    id INTEGER PRIMARY KEY,            -- The ID of the session.
    name TEXT NOT NULL,                -- The name of the worker.
    instance TEXT NOT NULL,            -- The ID of the worker's instance.
    machine TEXT NOT NULL,             -- Its site (`domain.cluster.site`), or its machine ID.
    boot TEXT NOT NULL,                -- The ID of the machine's boot.
    folder TEXT NOT NULL,              -- The ID of its data folder.
    grp TEXT NOT NULL,                 -- Its group.
    slots INTEGER NOT NULL,            -- How many slots it has.
    busy INTEGER NOT NULL,             -- How many are in use.
    next_n INTEGER NOT NULL,           -- The `n` of its next attempt.
    opened INTEGER NOT NULL,           -- When the session was opened.
    registered INTEGER NOT NULL,       -- The index of the log entry in which it last registered.
    silent INTEGER,                    -- Since when it is unreachable, or NULL.
    draining INTEGER NOT NULL,         -- 1 if it gets no new attempts.
    leased INTEGER NOT NULL,           -- 1 if its attempts have leases.
    ended INTEGER,                     -- When it ended, or NULL.
    reason TEXT NOT NULL,              -- Why it ended, or ''.
    endpoints INTEGER NOT NULL DEFAULT 0, -- How many endpoints it can run.
    memory INTEGER NOT NULL DEFAULT 0, -- Its memory in bytes.
    processors INTEGER NOT NULL DEFAULT 0, -- Its processors in thousandths.
    running_endpoints INTEGER NOT NULL DEFAULT 0, -- How many of its live attempts are endpoints.
    draining_since INTEGER,            -- When draining began, or NULL.
    available_since INTEGER NOT NULL DEFAULT 0, -- When it was opened, or last came back.
    leaving INTEGER NOT NULL DEFAULT 0, -- 1 if the worker itself has set `draining`.
    forgotten INTEGER NOT NULL DEFAULT 0 -- 1 if the row only stays to name the worker of attempts.
);
CREATE INDEX session_by_name ON session (name, id);
CREATE INDEX session_listed ON session (name, id) WHERE forgotten = 0;
CREATE INDEX session_live ON session (name) WHERE ended IS NULL;

-- The projects that have deployed workflows.
-- Owner: ledger/deployments/
CREATE TABLE source (
    name TEXT PRIMARY KEY,             -- The name of the project.
    number INTEGER NOT NULL,           -- Counts the deployments that changed something.
    commit_id TEXT NOT NULL,           -- The deployed commit; '' without git.
    committed_at INTEGER,              -- Its time; NULL without git.
    earlier TEXT NOT NULL DEFAULT ''   -- The commits before it, nearest first, separated by spaces.
) WITHOUT ROWID;

-- What a project was before each of its latest deployments.
-- Owner: ledger/deployments/
CREATE TABLE source_history (
    source TEXT NOT NULL,              -- The name of the project.
    number INTEGER NOT NULL,           -- Its number then.
    state BLOB NOT NULL,               -- An `Earlier`, as MessagePack.
    gone TEXT NOT NULL DEFAULT '',     -- The workflows that were gone, separated by spaces.
    PRIMARY KEY (source, number)
) STRICT, WITHOUT ROWID;

-- The workflows and services of each project.
-- Owner: ledger/deployments/
CREATE TABLE source_member (
    workflow TEXT PRIMARY KEY,         -- The name of the workflow.
    source TEXT NOT NULL,              -- The name of the project.
    file TEXT NOT NULL,                -- The path of the file that declares it.
    paused INTEGER NOT NULL            -- 1 if pruning paused it, and nobody has changed that.
) WITHOUT ROWID;
CREATE INDEX source_member_by_source ON source_member (source, workflow);

-- The pools that a project declares, or has declared and not yet pruned.
-- Owner: ledger/deployments/
CREATE TABLE source_pool (
    pool TEXT NOT NULL REFERENCES pool (name) ON DELETE CASCADE, -- The name of the pool.
    source TEXT NOT NULL,              -- The name of the project.
    PRIMARY KEY (pool, source)
) WITHOUT ROWID;

-- What tells a project from others with the same name (`namesakes.py`).
-- Owner: ledger/deployments/
CREATE TABLE source_repository (
    source TEXT PRIMARY KEY,           -- The name of the project.
    first_commits TEXT NOT NULL,       -- Separated by spaces; '' if they aren't known.
    folder TEXT                        -- Its folder in the repository; NULL if that isn't known.
) STRICT, WITHOUT ROWID;

-- The alert rules that a project declares.
-- Owner: ledger/deployments/
CREATE TABLE source_rule (
    source TEXT NOT NULL,              -- The name of the project.
    rule INTEGER NOT NULL,             -- The ID of the rule, which may have been removed by hand.
    PRIMARY KEY (source, rule)
) WITHOUT ROWID;

-- The parts of a list of definitions that is too large for one command. They have no effect until
-- it is published.
-- Owner: ledger/publishing/
CREATE TABLE staged_part (
    id TEXT NOT NULL,                  -- The ID of the list.
    number INTEGER NOT NULL,           -- The position of the part, from 0.
    at INTEGER NOT NULL,               -- When it came.
    data BLOB NOT NULL,                -- The part.
    PRIMARY KEY (id, number)
) STRICT;

-- The workflows that were last published by starting their file (`started_files.py`).
-- Owner: ledger/deployments/
CREATE TABLE started_from (
    workflow TEXT PRIMARY KEY,         -- The name of the workflow.
    folder TEXT NOT NULL               -- Identifies the project or folder of that file.
) STRICT, WITHOUT ROWID;

-- The runs that a task has started, through the API or with an event.
-- Owner: ledger/runs/
CREATE TABLE started_run (
    run TEXT PRIMARY KEY,              -- The ID of the run.
    sender TEXT NOT NULL               -- The run of that task.
) WITHOUT ROWID;
CREATE INDEX started_run_by_sender ON started_run (sender);

-- The run of another workflow that counts for the task that started it.
-- Owner: ledger/runs/
CREATE TABLE sub_run (
    run TEXT NOT NULL,                 -- The ID of the run.
    idx INTEGER NOT NULL,              -- The index of the task or element.
    child TEXT NOT NULL,               -- The sub-run.
    due INTEGER,                       -- When the task's timeout passes; NULL without or after it.
    late INTEGER NOT NULL DEFAULT 0,   -- 1 after it has passed.
    PRIMARY KEY (run, idx)
) WITHOUT ROWID;
CREATE INDEX sub_run_by_due ON sub_run (due) WHERE due IS NOT NULL;

-- The state of each task in each run.
-- Owner: ledger/runs/
CREATE TABLE task_run (
    run TEXT NOT NULL,                 -- The ID of the run.
    idx INTEGER NOT NULL,              -- The index of the task.
    state TEXT NOT NULL,               -- A `TaskState`.
    reason TEXT NOT NULL,              -- Why it has this state, or ''.
    attempt INTEGER NOT NULL,          -- The number of its newest attempt, or 0.
    failures INTEGER NOT NULL,         -- How many attempts have failed in this round.
    lost INTEGER NOT NULL,             -- How many were lost.
    waits INTEGER NOT NULL,            -- How many upstream tasks it still waits for.
    due INTEGER,                       -- When its next attempt may start, or NULL.
    started INTEGER,                   -- When it first started, or NULL.
    ended INTEGER,                     -- When it ended, or NULL.
    mark TEXT NOT NULL DEFAULT '',     -- Who decided its state: `rule`, `hand`, `edit`, `cancel` or ''.
    read_params INTEGER NOT NULL DEFAULT 0, -- 1 if it has read `context().params`.
    PRIMARY KEY (run, idx)
) WITHOUT ROWID;

-- The partitions that the leader has rendered for a task, element or call.
-- Owner: ledger/runs/
CREATE TABLE task_selectors (
    run TEXT NOT NULL,                 -- The ID of the run.
    idx INTEGER NOT NULL,              -- The index of the task or element.
    selectors BLOB NOT NULL,           -- A list of selectors for each dataset, as JSON.
    PRIMARY KEY (run, idx)
) STRICT;

-- The outcome of planned ticks. A range that was missed or paused has one row.
-- Owner: ledger/runs/
CREATE TABLE tick (
    workflow TEXT NOT NULL,            -- The full name of the schedule.
    tick INTEGER NOT NULL,             -- The first tick.
    last INTEGER NOT NULL,             -- The last tick.
    count INTEGER NOT NULL,            -- The number of ticks.
    outcome TEXT NOT NULL,             -- What became of them.
    run TEXT NOT NULL,                 -- The run, or ''.
    reason TEXT NOT NULL,              -- Why there is no run.
    at INTEGER NOT NULL,               -- When it was decided.
    PRIMARY KEY (workflow, tick)
) WITHOUT ROWID;
CREATE INDEX tick_by_time ON tick (at);

-- The links of each tick's newest success, which outlive its run.
-- Owner: ledger/runs/
CREATE TABLE tick_link (
    name TEXT NOT NULL,                -- The workflow or task that succeeded.
    tick INTEGER NOT NULL,             -- The tick.
    schedule TEXT NOT NULL,            -- The run's schedule, or the workflow if it had none.
    via TEXT NOT NULL,                 -- The path of the task that waited; '' if the run followed.
    used TEXT NOT NULL,                -- A workflow, a task, or `#` and partitions.
    first INTEGER NOT NULL,            -- The first tick that was used.
    last INTEGER NOT NULL,             -- The last one.
    stale INTEGER NOT NULL,            -- The stamp that replaced what it used; 0 if none; -1 if accepted.
    PRIMARY KEY (name, tick, schedule, via, used, first)
) STRICT, WITHOUT ROWID;
CREATE INDEX tick_link_of_pattern ON tick_link (first) WHERE used GLOB '#*[*]*';
CREATE INDEX tick_link_of_range ON tick_link (used, last, stale) WHERE last > first;
CREATE INDEX tick_link_of_tick ON tick_link (used, first, last, stale) WHERE last = first;
CREATE INDEX tick_link_stale ON tick_link (schedule, tick, last) WHERE stale > 0;

-- The workflows whose tasks have read their tick in a way that no definition shows.
-- Owner: ledger/tick_windows/
CREATE TABLE tick_reader (
    workflow TEXT PRIMARY KEY,         -- The name of the workflow.
    grain INTEGER NOT NULL,            -- The finest part of the tick that they see, a `Grain`.
    has_window INTEGER NOT NULL        -- 1 if they use `tick.start` or `tick.covered`.
) STRICT, WITHOUT ROWID;

-- The versions of datasets that a success hands on: the last that each workflow before it left.
-- Owner: ledger/runs/
CREATE TABLE tick_version (
    used TEXT NOT NULL,                -- The workflow or task that succeeded.
    date INTEGER NOT NULL,             -- The tick of that success.
    schedule TEXT NOT NULL,            -- As in `tick_link`.
    name TEXT NOT NULL,                -- The name of the dataset.
    version INTEGER NOT NULL,          -- The version of the dataset.
    workflow TEXT NOT NULL,            -- The workflow of `top`.
    tick INTEGER NOT NULL,             -- The tick of `top`.
    top TEXT NOT NULL,                 -- The run that left the version.
    is_late INTEGER NOT NULL,          -- 1 if it comes from a backfill or rerun.
    run TEXT NOT NULL,                 -- The run that succeeded.
    before_reload INTEGER,             -- After a reload, the version that the date's own run left.
    PRIMARY KEY (used, date, schedule, name, workflow)
) STRICT, WITHOUT ROWID;
CREATE INDEX tick_version_by_version ON tick_version (name, version);

-- The newest ticks of each schedule, with their windows. A row outlives its run.
-- Owner: ledger/tick_windows/
CREATE TABLE tick_window (
    schedule TEXT NOT NULL,            -- The full name of the schedule.
    tick INTEGER NOT NULL,             -- The tick.
    workflow TEXT NOT NULL,            -- The name of the workflow.
    version INTEGER NOT NULL,          -- The version that gave the tick its window.
    start INTEGER,                     -- The start of that window; NULL if unknown.
    was_due INTEGER NOT NULL DEFAULT 0, -- 1 if the schedule itself has reached the tick.
    loaded_from INTEGER,               -- The earliest time that a success loaded; NULL without one.
    reach INTEGER,                     -- `tick.covered` for later ticks; NULL if an earlier row decides.
    has_caught_up INTEGER NOT NULL DEFAULT 0, -- 1 if a success has loaded from before its window.
    PRIMARY KEY (schedule, tick)
) STRICT, WITHOUT ROWID;
CREATE INDEX tick_window_caught_up ON tick_window (schedule, tick, loaded_from) WHERE has_caught_up;
CREATE INDEX tick_window_reach ON tick_window (schedule, tick, reach) WHERE reach IS NOT NULL;

-- The published events that a schedule still needs.
-- Owner: ledger/topics/
CREATE TABLE topic_event (
    revision INTEGER PRIMARY KEY,      -- The revision of the event.
    topic TEXT NOT NULL,               -- The name of the topic.
    at INTEGER NOT NULL,               -- When it was published.
    data BLOB NOT NULL,                -- Its data, which may be compressed (`packing.py`).
    request BLOB NOT NULL DEFAULT x'', -- The headers and query of a webhook, as JSON, or empty.
    sender TEXT NOT NULL DEFAULT '',   -- The run whose task sent it, or ''.
    is_charged INTEGER NOT NULL DEFAULT 1 -- 1 if it counts for the limit that refuses senders.
);

-- The keys with which events were published, for a day. The same key is the same event.
-- Owner: ledger/topics/
CREATE TABLE topic_key (
    topic TEXT NOT NULL,               -- The name of the topic.
    key TEXT NOT NULL,                 -- The sender's key.
    event INTEGER NOT NULL,            -- The revision of the event.
    at INTEGER NOT NULL,               -- When it was published.
    PRIMARY KEY (topic, key)
) WITHOUT ROWID;
CREATE INDEX topic_key_by_time ON topic_key (at);

-- The newest events of all topics, for programs that listen.
-- Owner: ledger/topics/
CREATE TABLE topic_log (
    revision INTEGER PRIMARY KEY,      -- The revision of the event.
    topic TEXT NOT NULL,               -- The name of the topic.
    at INTEGER NOT NULL,               -- When it was published.
    data BLOB NOT NULL                 -- Its data, which may be compressed (`packing.py`).
);
CREATE INDEX topic_log_by_topic ON topic_log (topic, revision);

-- The schedules that follow a topic.
-- Owner: ledger/topics/
CREATE TABLE topic_schedule (
    schedule TEXT PRIMARY KEY,         -- The full name of the schedule.
    topic TEXT NOT NULL                -- The name of the topic.
) WITHOUT ROWID;
CREATE INDEX topic_schedule_by_topic ON topic_schedule (topic, schedule);

-- The real runs, backfills and events that a trial has set going. They can't change datasets.
-- Owner: ledger/runs/
CREATE TABLE trial_effect (
    id TEXT PRIMARY KEY,               -- The ID of the run, backfill or event.
    trial TEXT NOT NULL                -- The run of the trial.
) STRICT, WITHOUT ROWID;

-- The waiting events that the runs of trials have sent.
-- Owner: ledger/topics/
CREATE TABLE trial_event (
    event INTEGER PRIMARY KEY,         -- The revision of the event.
    trial TEXT NOT NULL                -- The run of the trial.
) STRICT;

-- The runs that use the private versions of a trial: itself, and whatever it has started.
-- Owner: ledger/runs/
CREATE TABLE trial_run (
    run TEXT PRIMARY KEY,              -- The ID of the run.
    trial TEXT NOT NULL                -- The run of the trial.
) STRICT, WITHOUT ROWID;
CREATE INDEX trial_run_by_trial ON trial_run (trial);

-- Has a row until the leader has found the links of the runs from before apply version 11.
-- Owner: ledger/links/
CREATE TABLE unlinked (
    below INTEGER PRIMARY KEY          -- The runs with a lower `seq` are left.
) STRICT;

-- The secrets and connections whose pattern `*` somebody has chosen (`choices.py`).
-- Owner: ledger/vault/
CREATE TABLE vault_for_all (
    name TEXT PRIMARY KEY              -- As in `vault_item`.
) WITHOUT ROWID;

-- Secrets and connections. The ledger has no key that opens them.
-- Owner: ledger/vault/
CREATE TABLE vault_item (
    name TEXT NOT NULL,                -- `secrets.NAME` or `connections.NAME`.
    scope TEXT NOT NULL,               -- The pattern of workflows that may read it.
    kind TEXT NOT NULL,                -- `secret`, or the kind of connection.
    fields BLOB NOT NULL,              -- The fields in clear, as JSON.
    key TEXT NOT NULL,                 -- The vault key that opens `sealed`.
    sealed BLOB NOT NULL,              -- The encrypted part.
    stamp INTEGER NOT NULL,            -- The revision of the last change.
    changed INTEGER NOT NULL,          -- When that was made.
    author TEXT NOT NULL,              -- Who made it.
    PRIMARY KEY (name, scope)
) WITHOUT ROWID;

-- The vault keys, encrypted with each of the root keys that only servers have.
-- Owner: ledger/vault/
CREATE TABLE vault_key (
    id TEXT NOT NULL,                  -- The ID of the vault key.
    root TEXT NOT NULL,                -- The ID of the root key.
    wrapped BLOB NOT NULL,             -- The encrypted vault key.
    number INTEGER NOT NULL,           -- From 1; the highest one encrypts new items.
    created INTEGER NOT NULL,          -- When it was created.
    PRIMARY KEY (id, root)
) WITHOUT ROWID;

-- The vault keys of which a user has a copy for backups.
-- Owner: ledger/vault/
CREATE TABLE vault_key_backup (
    id TEXT PRIMARY KEY,               -- The ID of the vault key.
    taken INTEGER NOT NULL,            -- When the copy was taken.
    author TEXT NOT NULL               -- Who took it.
) WITHOUT ROWID;

-- Who published each version of a workflow.
-- Owner: ledger/access/
CREATE TABLE version_author (
    workflow TEXT NOT NULL,            -- The name of the workflow.
    version INTEGER NOT NULL,          -- The version of the workflow.
    who TEXT NOT NULL,                 -- The author.
    PRIMARY KEY (workflow, version),
    FOREIGN KEY (workflow, version) REFERENCES workflow_version (name, version) ON DELETE CASCADE
) WITHOUT ROWID;

-- The workflows that a version calls, directly or not, as they were published with it.
-- Owner: ledger/runs/
CREATE TABLE version_callee (
    workflow TEXT NOT NULL,            -- The name of the workflow.
    version INTEGER NOT NULL,          -- The version of the workflow.
    callee TEXT NOT NULL,              -- The called workflow.
    callee_version INTEGER NOT NULL,   -- Its version.
    newest INTEGER NOT NULL,           -- Its newest version then, which differs after a rollback.
    PRIMARY KEY (workflow, version, callee),
    FOREIGN KEY (workflow, version) REFERENCES workflow_version (name, version) ON DELETE CASCADE
) STRICT, WITHOUT ROWID;
CREATE INDEX version_callee_by_callee ON version_callee (callee, callee_version);

-- The dates of a version's files. Without a row, all have its `applied_at`.
-- Owner: ledger/runs/
CREATE TABLE version_dates (
    workflow TEXT NOT NULL,            -- The name of the workflow.
    version INTEGER NOT NULL,          -- The version of the workflow.
    hash TEXT NOT NULL,                -- The row in `file_dates`.
    PRIMARY KEY (workflow, version),
    FOREIGN KEY (workflow, version) REFERENCES workflow_version (name, version) ON DELETE CASCADE
) STRICT, WITHOUT ROWID;
CREATE INDEX version_dates_by_hash ON version_dates (hash);

-- Where each deployed version comes from.
-- Owner: ledger/deployments/
CREATE TABLE version_origin (
    workflow TEXT NOT NULL,            -- The name of the workflow.
    version INTEGER NOT NULL,          -- The version of the workflow.
    source TEXT NOT NULL,              -- The name of the project.
    file TEXT NOT NULL,                -- The path of the file that declares it.
    commit_id TEXT NOT NULL,           -- The commit; '' without git.
    branch TEXT NOT NULL,              -- Its branch.
    author TEXT NOT NULL,              -- Its author.
    message TEXT NOT NULL,             -- Its message.
    committed_at INTEGER,              -- Its time; NULL without git.
    dirty INTEGER NOT NULL,            -- 1 if there were uncommitted changes.
    restored INTEGER,                  -- For a rollback, the version whose content it has.
    PRIMARY KEY (workflow, version),
    FOREIGN KEY (workflow, version) REFERENCES workflow_version (name, version) ON DELETE CASCADE
) WITHOUT ROWID;

-- The rights of a version's tasks (`scopes.py`).
-- Owner: ledger/access/
CREATE TABLE version_scope (
    workflow TEXT NOT NULL,            -- The name of the workflow.
    version INTEGER NOT NULL,          -- The version of the workflow.
    pattern TEXT NOT NULL,             -- The names that its tasks may use.
    user TEXT NOT NULL,                -- Who published the version.
    is_trusted INTEGER NOT NULL DEFAULT 0, -- 1 if an admin published it, and it has no team.
    has_all_keys INTEGER NOT NULL DEFAULT 0, -- Always 0; it let tasks use the keys of other teams.
    PRIMARY KEY (workflow, version),
    FOREIGN KEY (workflow, version) REFERENCES workflow_version (name, version) ON DELETE CASCADE
) WITHOUT ROWID;

-- What the leader has to do for a task without a worker.
-- Owner: ledger/runs/
CREATE TABLE work (
    run TEXT NOT NULL,                 -- The ID of the run.
    idx INTEGER NOT NULL,              -- The index of the task or element.
    opened INTEGER NOT NULL,           -- The revision of the event that opened it.
    kind TEXT NOT NULL,                -- `decide` while the task is WAITING; others while RUNNING.
    due INTEGER,                       -- Not before this time; NULL for at once.
    reason TEXT NOT NULL,              -- Which rule let the task go on, or what it waits for.
    PRIMARY KEY (run, idx)
) WITHOUT ROWID;
CREATE INDEX work_for_dates ON work (run) WHERE kind = 'wait' AND reason GLOB 'to read *';

-- The workers that have joined.
-- Owner: ledger/keys/
CREATE TABLE worker_key (
    name TEXT PRIMARY KEY,             -- The name of the worker.
    key TEXT NOT NULL,                 -- The hash of its public key or credential.
    token TEXT NOT NULL,               -- The ID of its join token.
    at INTEGER NOT NULL                -- When it joined.
) WITHOUT ROWID;

-- What the newest ephemeral worker of each group offers.
-- Owner: ledger/elastic/
CREATE TABLE worker_size (
    grp TEXT PRIMARY KEY,              -- The group.
    size BLOB NOT NULL,                -- A `WorkerSize`, as JSON.
    at INTEGER NOT NULL                -- When it was recorded.
) WITHOUT ROWID;

-- The workflows and services. A row stays after a deletion.
-- Owner: ledger/runs/
CREATE TABLE workflow (
    name TEXT PRIMARY KEY,             -- The name of the workflow.
    version INTEGER NOT NULL,          -- Its newest published version.
    paused INTEGER NOT NULL,           -- 1 while it is paused.
    deleted INTEGER NOT NULL,          -- 1 if it was deleted, or has only had trials.
    applied_at INTEGER NOT NULL,       -- When it was last published.
    numbered INTEGER NOT NULL DEFAULT 0, -- The highest version number at the last trial, or 0.
    has_endpoint INTEGER NOT NULL DEFAULT 0, -- 1 for services and Grampus's own, which lists leave out.
    paused_until INTEGER,              -- When the pause ends by itself, or NULL.
    is_earlier INTEGER NOT NULL DEFAULT 0 -- 1 if it is older than the first user.
) WITHOUT ROWID;

-- The last deletion of each workflow. Earlier runs and ticks don't count for a new one with its
-- name.
-- Owner: ledger/succeeded_ticks/
CREATE TABLE workflow_deletion (
    workflow TEXT PRIMARY KEY,         -- The name of the workflow.
    version INTEGER NOT NULL,          -- Its newest version at that time.
    at INTEGER NOT NULL                -- When it was deleted; 0 if a rename has brought it back.
) WITHOUT ROWID;

-- The tags and owners of each workflow's newest published version. They stay after its deletion.
-- Owner: ledger/labels/
CREATE TABLE workflow_label (
    kind TEXT NOT NULL,                -- `tag` or `owner`.
    label TEXT NOT NULL,               -- The tag or the owner.
    workflow TEXT NOT NULL,            -- The name of the workflow.
    PRIMARY KEY (kind, label, workflow)
) WITHOUT ROWID;
CREATE INDEX workflow_label_by_workflow ON workflow_label (workflow, kind, label);

-- The definitions of workflows.
-- Owner: ledger/runs/
CREATE TABLE workflow_version (
    name TEXT NOT NULL,                -- The name of the workflow.
    version INTEGER NOT NULL,          -- The number of the version.
    bundle TEXT,                       -- The blob with its code, or NULL.
    applied_at INTEGER NOT NULL,       -- When it was published.
    trial INTEGER NOT NULL DEFAULT 0,  -- 1 if it belongs to a trial, and is deleted with its run.
    content BLOB NOT NULL,             -- The definition, as JSON.
    PRIMARY KEY (name, version)
);
CREATE INDEX workflow_version_bundle ON workflow_version (bundle) WHERE bundle IS NOT NULL;
