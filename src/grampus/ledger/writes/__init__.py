"""Applies each write of a client at most once, and not after its deadline."""
