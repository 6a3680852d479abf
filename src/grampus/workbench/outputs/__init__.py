"""Keeps the output of cells in their interpreter, for pages that open later and for the note."""
