# Serves the model that loop.py trains, and records its requests. A new version is tried on those
# first, and then starts as a canary.
service: rent
model: rent@prod
record: {keep: 30d}
update: {steps: [25, 100], each: 5s, least: 50}
