"""`grampus run debug`: runs a task on this machine with the inputs that it had in a run."""
