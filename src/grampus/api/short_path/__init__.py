"""Answers puts, gets, lists, watches, transactions and locks without h11 or FastAPI.

Rule: a client can't tell this path from the ordinary one in `routes/keys/`. It uses the same
checks, limits and commands, and writes the same responses. It hands over whatever is unusual or
about to be refused, and a request whose caller's rights have changed meanwhile.
"""
