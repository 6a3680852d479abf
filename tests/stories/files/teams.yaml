workflow: etl_users
tasks:
  copy: {shell: "true"}
---
workflow: payroll
tasks:
  pay: {shell: "true"}
