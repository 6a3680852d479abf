-- earlier: commits that are known to come before the deployed one, nearest first, separated by spaces.
ALTER TABLE source ADD COLUMN earlier TEXT NOT NULL DEFAULT '';
