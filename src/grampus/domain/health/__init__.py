"""Health conditions: what is wrong with a cluster, since when, and what to do about it."""
