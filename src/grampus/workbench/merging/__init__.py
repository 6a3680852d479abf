"""Merges what others have saved into an open notebook, cell by cell."""
