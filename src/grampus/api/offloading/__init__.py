"""Moves the work of a request to a work process if it turns out to be large."""
