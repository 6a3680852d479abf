/** A message of the server, which puts names and commands in backticks. */
export function WithCode({ text }: { text: string }) {
  const parts = text.split(/`([^`]+)`/)
  return <>{parts.map((part, at) => (at % 2 ? <code key={at}>{part}</code> : part))}</>
}
