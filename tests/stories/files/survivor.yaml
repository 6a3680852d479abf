workflow: survivor
params: {folder: {type: str}}
tasks:
  say:
    shell: |
      echo before
      echo once >> {{ params.folder }}/started
      until test -e {{ params.folder }}/go; do sleep 0.1; done
      echo after
  next: {shell: "true", after: say}
