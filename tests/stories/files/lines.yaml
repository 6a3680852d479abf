workflow: lines
params: {path: {type: str}}
tasks:
  count: {shell: "echo lines=$(wc -l < {{ params.path }}) >> $GRAMPUS_OUTPUT", cache: true}
