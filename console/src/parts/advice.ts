/** The server advises commands. Where the console has a button instead, this names the button. */

const BUTTONS: [command: RegExp, button: string][] = [
  [/: grampus run retry ([\w-]+)$/, ", click Retry on run $1"],
  [/: grampus run cancel --now$/, ", click Stop cleanup too"],
  [/: grampus run declare-lost$/, ", click Retry on another worker"],
  [/: grampus workflow resume \S+$/, ", click Resume on the workflow's page"],
  [/: grampus worker drain \S+$/, ", click Drain on the Workers page"],
  [/: grampus schedule trust-clock$/, ", confirm that on the Schedules page"],
  [/: grampus schedule ticks \S+$/, ", open the workflow's Schedule tab"],
  [/: grampus backfill start \S+ --only outdated$/, ", click Bring up to date in the calendar"],
  [/ you run: grampus cluster held release \S+$/, " an admin releases it on the Now page"],
]

export const withButtons = (text: string): string =>
  BUTTONS.reduce((result, [command, button]) => result.replace(command, button), text)
