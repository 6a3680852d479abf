"""Alerts about tokens and certificates that expire, and about old snapshots."""
