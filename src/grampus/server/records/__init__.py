"""Moves recorded requests from this server's gateway into datasets, and lets them expire."""
