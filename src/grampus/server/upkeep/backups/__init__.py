"""Takes, verifies and deletes automatic backups."""
