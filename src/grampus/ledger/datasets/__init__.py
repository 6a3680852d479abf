"""The commands and queries of datasets. `runs/apply/datasets/` has the part of attempts."""
