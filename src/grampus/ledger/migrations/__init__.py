"""Everything that knows the ledgers of earlier releases. No handler or query imports it.

Each numbered folder has the SQL scripts that create the schema of that apply version from the
previous one. `tests/scenarios/ledger/schema.sql` explains what they add up to.
"""
