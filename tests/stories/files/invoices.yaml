workflow: invoices
tasks:
  send: {shell: "exit 3"}
