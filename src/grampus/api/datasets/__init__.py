"""The parts of the routes for datasets: whose versions a request sees, and their stored indexes."""
