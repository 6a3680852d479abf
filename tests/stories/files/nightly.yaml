workflow: clean
params: {table: {type: str}}
returns: scrub
tasks:
  scrub: {shell: "echo table=clean_{{ params.table }} >> $GRAMPUS_OUTPUT"}
---
workflow: nightly
tasks:
  prepare: {workflow: {name: clean, params: {table: orders}}}
  report: {shell: "echo reading {{ tasks.prepare.output.table }}"}
