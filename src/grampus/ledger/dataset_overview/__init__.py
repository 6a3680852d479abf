"""Queries that show data at a glance: how it flows, its state, and a table's partitions."""
