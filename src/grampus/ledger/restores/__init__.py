"""The work that may run twice after a restore, and how it is held."""
