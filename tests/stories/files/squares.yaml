workflow: squares
tasks:
  find: {shell: "echo '{\"numbers\": [2, 3, 4]}' > $GRAMPUS_OUTPUT"}
  square:
    shell: "n={{ item }}; echo value=$((n * n)) >> $GRAMPUS_OUTPUT"
    map: "{{ tasks.find.output.numbers }}"
  many:
    shell: "echo last={{ tasks.square.output[2].value }} >> $GRAMPUS_OUTPUT"
    when: "{{ tasks.square.output | length > 2 }}"
  few: {shell: "true", when: "{{ tasks.square.output | length <= 2 }}"}
  report: {shell: "true", after: {either: [many, few]}}
