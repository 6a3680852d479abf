"""Automatic backups: where they go, how they are written and verified, and when they are deleted."""
