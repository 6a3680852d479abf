"""Sends HTTP requests to the servers of a cluster, for the SDK and for attempts."""
