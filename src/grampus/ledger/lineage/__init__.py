"""Lineage: the runs that a model comes from, who promoted it, and when services served it."""
