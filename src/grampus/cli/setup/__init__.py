"""`grampus setup`: `survey` looks at the machine, `plan` decides, and `driver` acts."""
