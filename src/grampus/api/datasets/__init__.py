"""Reads and checks the stored versions of datasets."""
