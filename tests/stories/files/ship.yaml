workflow: ship
schedule: {event: hook/orders, where: "{{ event.total > 0 }}", params: {order: "{{ event.id }}"}}
params: {order: {type: int}}
tasks:
  send: {shell: "echo shipping {{ params.order }}"}
