"""Gives attempts the folders of their datasets, and commits those of writers."""
