"""Starts an attempt in the folder as the tasks before it left it, and finds its own changes."""
