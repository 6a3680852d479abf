import "./job_command.css"

/** So many characters at the end stay in view. */
const TAIL = 20

/** A job's command on one line. It is cut in the middle: the last arguments often tell jobs apart. */
export function JobCommand({ command, className = "" }: { command: string; className?: string }) {
  const line = [...command.replace(/\s+/g, " ")]
  return (
    <code className={`job-command ${className}`} title={command}>
      <span>{line.slice(0, -TAIL).join("")}</span>
      <span>{line.slice(-TAIL).join("")}</span>
    </code>
  )
}
