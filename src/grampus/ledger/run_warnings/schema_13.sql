-- For a task with `reuse: run`: its `ProcessUse` as MessagePack.
ALTER TABLE attempt ADD COLUMN process BLOB;
