"""Generates ledger commands from a seed. The last release runs this package, so it may import only
what that release has."""
