-- For a task with `reuse: run`: its `ProcessUse` as MessagePack.
ALTER TABLE attempt ADD COLUMN process BLOB;
-- If its worker has fetched or uploaded anything for it: its `Transfers` as MessagePack.
ALTER TABLE attempt ADD COLUMN transfers BLOB;
