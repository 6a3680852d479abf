"""Quotas of teams. The ledger stores them, and the scheduler enforces them."""
