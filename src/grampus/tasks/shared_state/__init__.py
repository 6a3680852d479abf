"""Finds the state that a step, or an element of a batch, leaves in its process."""
