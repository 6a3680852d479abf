-- 'pending' while `version` gets only the requests that name it. 'waived' after a user has finished
-- its rollout by hand. Otherwise ''.
ALTER TABLE service ADD COLUMN preflight TEXT NOT NULL DEFAULT '';
-- 1 if the live model computes embeddings. Then callers never get two models at once.
ALTER TABLE service ADD COLUMN embeds INTEGER NOT NULL DEFAULT 0;
