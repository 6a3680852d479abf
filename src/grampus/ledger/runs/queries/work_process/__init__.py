"""Runs work that grows with its input in child processes of a server."""
