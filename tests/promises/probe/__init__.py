"""Runs the same tasks on any release, and collects what they experience."""
