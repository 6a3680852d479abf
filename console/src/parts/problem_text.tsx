import { NOT_CONNECTED, Problem } from "../api/http"
import { fieldName } from "./field_names"

/** An error in the words of the API, beside what has caused it. */
export function ProblemText({ error }: { error: unknown }) {
  if (!error || (error instanceof Problem && error.kind === NOT_CONNECTED)) return null
  const message = error instanceof Error ? error.message : String(error)
  const problems = error instanceof Problem ? error.problems : []
  return (
    <div className="alert" role="alert">
      {error instanceof Problem && error.status === 403 && <b>Not allowed: </b>}
      {problems.length === 0 && message}
      {problems.map((problem, index) => (
        <p key={index}>
          {problem.field && <b>{fieldName(problem.field)}: </b>}
          {problem.message}
          {problem.allowed && ` (${problem.allowed})`}
        </p>
      ))}
    </div>
  )
}
