-- The workflows that a version calls, directly or not, as they were published together with it.
-- newest: the callee's newest version at that time. It differs from callee_version after a rollback.
CREATE TABLE version_callee (
    workflow TEXT NOT NULL, version INTEGER NOT NULL, callee TEXT NOT NULL,
    callee_version INTEGER NOT NULL, newest INTEGER NOT NULL,
    PRIMARY KEY (workflow, version, callee),
    FOREIGN KEY (workflow, version) REFERENCES workflow_version (name, version) ON DELETE CASCADE
) STRICT, WITHOUT ROWID;
CREATE INDEX version_callee_by_callee ON version_callee (callee, callee_version);

-- The same for a run, fixed when it is created.
-- is_replaced: 1 if the callee had been changed and published without its caller by then.
CREATE TABLE run_callee (
    run TEXT NOT NULL, callee TEXT NOT NULL, callee_version INTEGER NOT NULL,
    is_replaced INTEGER NOT NULL,
    PRIMARY KEY (run, callee)
) STRICT, WITHOUT ROWID;
CREATE INDEX run_callee_by_callee ON run_callee (callee, callee_version);

-- The runs of bound calls. passed: the names of the passed arguments, separated by spaces.
CREATE TABLE called_run (run TEXT PRIMARY KEY, passed TEXT NOT NULL) STRICT, WITHOUT ROWID;
