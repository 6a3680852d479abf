"""Checks that tests execute every command and run every background loop."""
