"""The values and keys of the task cache. See `worker/cache/DESIGN.md`."""
