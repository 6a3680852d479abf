-- A project that has workflows. number: counts the deployments that have changed something.
-- commit_id, committed_at: the commit that is deployed; '' and NULL without git.
CREATE TABLE source (
    name TEXT PRIMARY KEY, number INTEGER NOT NULL, commit_id TEXT NOT NULL, committed_at INTEGER
) WITHOUT ROWID;

-- The workflows and services of a source. A row is deleted with its workflow.
-- paused: 1 if pruning has paused the workflow, and nobody has paused or resumed it since.
CREATE TABLE source_member (
    workflow TEXT PRIMARY KEY, source TEXT NOT NULL, file TEXT NOT NULL, paused INTEGER NOT NULL
) WITHOUT ROWID;
CREATE INDEX source_member_by_source ON source_member (source, workflow);

-- The alert rules that a source declares. The rule may have been removed by hand.
CREATE TABLE source_rule (
    source TEXT NOT NULL, rule INTEGER NOT NULL, PRIMARY KEY (source, rule)
) WITHOUT ROWID;

-- The pools that a source declares, or has declared and not yet pruned.
CREATE TABLE source_pool (
    pool TEXT NOT NULL REFERENCES pool (name) ON DELETE CASCADE, source TEXT NOT NULL,
    PRIMARY KEY (pool, source)
) WITHOUT ROWID;

-- restored: for a rollback, the version whose content and origin this one has.
CREATE TABLE version_origin (
    workflow TEXT NOT NULL, version INTEGER NOT NULL, source TEXT NOT NULL, file TEXT NOT NULL,
    commit_id TEXT NOT NULL, branch TEXT NOT NULL, author TEXT NOT NULL, message TEXT NOT NULL,
    committed_at INTEGER, dirty INTEGER NOT NULL, restored INTEGER,
    PRIMARY KEY (workflow, version),
    FOREIGN KEY (workflow, version) REFERENCES workflow_version (name, version) ON DELETE CASCADE
) WITHOUT ROWID;
