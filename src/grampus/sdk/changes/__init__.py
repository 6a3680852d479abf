"""Finds the values that plain Python would share between a workflow function and its tasks."""
