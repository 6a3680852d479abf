"""Runs a version that has code in a child process, so that its modules never meet the caller's."""
