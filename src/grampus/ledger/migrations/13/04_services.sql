-- 1 once the version has gone back to its first step, so that its refusals get second opinions.
ALTER TABLE service_probation ADD COLUMN is_repeated INTEGER NOT NULL DEFAULT 0;
