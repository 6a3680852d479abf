"""Finds damage in the data folder of a server, and repairs it from the other servers."""
