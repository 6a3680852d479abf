"""Watches what a task with `cache` reads. See `worker/cache/DESIGN.md`."""
