-- stored_definitions.py has given `exposed: true` to the versions of these programs.
DROP TABLE exposed_program;
-- The tasks of every version only use their own team's keys and shared ones.
UPDATE version_scope SET has_all_keys = 0 WHERE has_all_keys;
