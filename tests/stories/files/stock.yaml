workflow: stock
params: {url: {type: str}, database: {type: str}}
tasks:
  pick: {shell: "echo fruit=pears >> $GRAMPUS_OUTPUT"}
  ask:
    http: {url: "{{ params.url }}", method: POST, json: {fruit: "{{ tasks.pick.output.fruit }}"}}
  store:
    sql:
      url: "sqlite:///{{ params.database }}"
      statement: |
        CREATE TABLE stock (fruit TEXT, crates INTEGER);
        INSERT INTO stock VALUES (:fruit, :crates);
      params: {fruit: "{{ tasks.pick.output.fruit }}", crates: "{{ tasks.ask.output.body.crates }}"}
