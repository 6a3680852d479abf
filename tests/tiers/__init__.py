"""Sorts the test files into tiers by their recorded cost, and runs a tier."""
