-- Backfills, since apply version 8. reverse: 1 if `next_tick` and `again` go from the newest tick to
-- the oldest.
ALTER TABLE backfill ADD COLUMN reverse INTEGER NOT NULL DEFAULT 0;
