"""Runs the steps of one run in one process (`reuse: run`). See `worker/reuse/DESIGN.md`."""
