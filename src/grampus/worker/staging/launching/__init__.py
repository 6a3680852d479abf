"""Builds the process of an attempt step by step, and chooses how to start it."""
