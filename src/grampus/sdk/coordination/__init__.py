"""Recipes on top of keys and sessions: registrations, member lists, elections, the retry queue,
and all of them for asyncio."""
