"""Handles what rewritten code reports, which placeholders can't see for themselves."""
