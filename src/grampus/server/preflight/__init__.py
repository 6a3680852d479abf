"""Tries the new version of a service before it gets traffic. This runs on the leader."""
