workflow: crm
tasks:
  pull:
    shell: |
      echo "using $TOKEN"
      echo "digest=$(printf %s "$TOKEN" | sha256sum | cut -d ' ' -f 1)" >> $GRAMPUS_OUTPUT
    env: {TOKEN: "{{ secrets.crm_token }}"}
