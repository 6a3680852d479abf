"""The stored form of recorded requests, and the table that readers get. See ../DESIGN.md."""
