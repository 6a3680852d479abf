"""Runs the manual's set-ups in virtual machines: `make test-platforms`.

The files are called `check_*.py`, so pytest doesn't collect them for any other target.
"""
