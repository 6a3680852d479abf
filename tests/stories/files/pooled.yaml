workflow: pooled
tasks:
  query: {shell: "true", pool: warehouse}
