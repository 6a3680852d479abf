-- Whatever loses a reference to a blob lists it as released, version 16. A trigger doesn't know
-- the time, so its rows get the largest one until the next command that dates them.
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
