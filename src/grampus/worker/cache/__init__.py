"""Reuses the results of tasks with `cache`. See `DESIGN.md`."""
