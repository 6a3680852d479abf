"""Works out the links of the runs in a ledger that was migrated from 0.3 or earlier.

That needs time zones and the queries of runs, so the leader does it after the migration.
"""
