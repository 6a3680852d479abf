"""Writes, reads and previews pickled results of any size, in the process of a task."""
