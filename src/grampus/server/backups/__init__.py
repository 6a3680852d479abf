"""Automatic backups at rest: where they are, their format, and how to restore them."""
