"""Lets the steps of one run share a process (`reuse: run`). See `../DESIGN.md`."""
