"""The values and rules of datasets: named folders that last from run to run."""
