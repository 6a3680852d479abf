"""Finds servers, and reads their documents and streams. `http_client` sends the requests."""
