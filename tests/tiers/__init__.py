"""Sorts the test files into tiers by their folders and markers, and runs a tier."""
