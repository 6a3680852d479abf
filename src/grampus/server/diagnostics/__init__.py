"""Collects the status, settings and recent log of every node into an archive without secrets."""
