workflow: load
params: {folder: {type: str}}
tasks:
  extract: {shell: "echo extract >> {{ params.folder }}/steps"}
  read: {shell: "cat {{ params.folder }}/input.txt", after: extract}
  publish: {shell: "echo publish >> {{ params.folder }}/steps", after: read}
