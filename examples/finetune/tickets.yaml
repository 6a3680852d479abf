# Serves the model that train.py adds. When the alias moves, the new version starts as a canary.
service: tickets
model: tickets@prod
update: {steps: [25, 100], each: 10s, least: 5}
