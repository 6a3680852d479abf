"""Refuses values that code outside tasks reads once, and that all runs of a graph share."""
