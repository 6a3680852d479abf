"""What the console reads from experiments: the list, a table of runs, curves, and one run.

MLflow's own requests build an object for each row, which is too slow for 10,000 runs. These read
its tables directly. They change nothing, and only the console of the same release uses them.
"""
