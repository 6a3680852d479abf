workflow: prices
tasks:
  ok:
    approve: {text: "Load the new prices?", fields: {limit: {type: int, default: 1000}}}
  load: {shell: "echo loading {{ tasks.ok.output.fields.limit }} rows"}
