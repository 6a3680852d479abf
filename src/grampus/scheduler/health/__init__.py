"""Collects the health conditions, records them in the ledger, and serves them on every server."""
