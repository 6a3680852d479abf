"""Gives each date one state: running, waiting, failed, missing, outdated or done."""
