"""Compares what two versions answer to the same requests. It does no I/O."""
