"""Extends a repair to the runs of other workflows that have used its data."""
