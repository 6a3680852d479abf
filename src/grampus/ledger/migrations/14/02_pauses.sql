-- paused_until: when the pause ends by itself. NULL if it doesn't, or if there is no pause.
ALTER TABLE workflow ADD COLUMN paused_until INTEGER;
ALTER TABLE schedule ADD COLUMN paused_until INTEGER;
-- with_project: 1 if only the pause of its project keeps it paused.
ALTER TABLE schedule ADD COLUMN with_project INTEGER NOT NULL DEFAULT 0;
