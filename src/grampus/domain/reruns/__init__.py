"""Plans reruns: which calls of an earlier run are reused, which run again, and why."""
