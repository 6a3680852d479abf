workflow: daily
schedule: {cron: "0 2 * * *", tz: Europe/Paris, paused: true}
params: {days: {type: str, default: /dev/null}}
tasks:
  report: {shell: "echo {{ tick.date }} >> {{ params.days }}"}
