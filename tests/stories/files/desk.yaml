workflow: desk
params: {folder: {type: str}}
tasks:
  work:
    shell: |
      echo halfway > progress.txt
      touch {{ params.folder }}/started
      until test -e {{ params.folder }}/go; do sleep 0.1; done
