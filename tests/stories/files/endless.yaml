workflow: endless
params: {folder: {type: str}}
tasks:
  work: {shell: "touch {{ params.folder }}/started; sleep 1000"}
  report: {shell: "touch {{ params.folder }}/reported", after: work}
  tidy: {shell: "touch {{ params.folder }}/tidied", cleanup: work}
