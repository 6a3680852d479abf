"""Keeps a copy of Grampus's own code, so that an upgrade changes nothing under a running process.

`files` makes and repairs a copy, `users` knows who needs it, and `keeper` does both for a worker.
Processes find their copy through `system/kept_release.py`.
"""
