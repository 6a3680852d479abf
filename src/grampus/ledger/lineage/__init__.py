"""Lineage: the runs that a model comes from, who has promoted it, and when services served it."""
