"""The one owner of a worker's disk, which evicts idle copies for what a task needs."""
