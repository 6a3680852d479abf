-- is_trusted: an admin has applied the version, and it belongs to no team. So is one without a row.
ALTER TABLE version_scope ADD COLUMN is_trusted INTEGER NOT NULL DEFAULT 0;
UPDATE version_scope SET is_trusted = 1
WHERE pattern = '*' AND (user = 'user' OR user IN (SELECT who FROM access WHERE role = 'admin'));
-- open_rounds: how many of a run's rounds began before it had a team. It may be 0 instead of 1 for
-- the runs up to `isolated_after`.
ALTER TABLE run ADD COLUMN open_rounds INTEGER NOT NULL DEFAULT 0;
