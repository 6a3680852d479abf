"""Generated histories of loads and reports, a plain model of them, and a player for any release."""
