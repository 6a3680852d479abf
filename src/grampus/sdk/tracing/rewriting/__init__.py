"""Rewrites the user's functions while they are traced."""
