-- Runs, since apply version 6. told_retry, told_lost: 1 if an alert has told that an element was tried
-- again, or interrupted. The row is replaced when the next round of the task begins, so both are 0 then.
ALTER TABLE map ADD COLUMN told_retry INTEGER NOT NULL DEFAULT 0;
ALTER TABLE map ADD COLUMN told_lost INTEGER NOT NULL DEFAULT 0;
