"""The process in which MLflow's own code answers requests. Servers import only `messages`."""
