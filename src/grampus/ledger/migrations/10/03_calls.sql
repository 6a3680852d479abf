-- See `NewCall.later_uses`.
ALTER TABLE call ADD COLUMN later_uses BLOB NOT NULL DEFAULT x'';
