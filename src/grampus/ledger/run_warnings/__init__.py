"""The warnings of runs, and the images in which attempts ran."""
