"""Dynamic workflows: their definitions, and the driver that runs and replays their functions."""
