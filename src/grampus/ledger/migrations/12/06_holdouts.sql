-- holdout_at: when the version was added with a holdout, or added again for another try.
ALTER TABLE model_version ADD COLUMN holdout_at INTEGER;
-- holdout_note: its score in words, or why it has none. It is empty until that is known.
ALTER TABLE model_version ADD COLUMN holdout_note TEXT NOT NULL DEFAULT '';
CREATE INDEX model_version_unscored ON model_version (model, version)
WHERE holdout_at IS NOT NULL AND holdout_note = '' AND NOT learned;
