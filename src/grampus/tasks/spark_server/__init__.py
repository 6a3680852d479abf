"""Starts Spark Connect servers, and carries their connections through the gateway."""
