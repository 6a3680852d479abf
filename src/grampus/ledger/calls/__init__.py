"""The histories of dynamic runs. `runs/apply/calls/` runs their calls as elements."""
