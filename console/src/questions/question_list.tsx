import { useState } from "react"
import { address } from "../api/http"
import { useRead } from "../api/queries"
import type { Question, Run } from "../api/types"
import { Dialog } from "../parts/dialog"
import { Ago } from "../parts/live"
import { href, runPath } from "../routes/hash"
import { dataDate, paramsText } from "../run/tick"
import { type Decision, QuestionForm } from "./question_form"
import "./questions.css"

/** The approvals that wait, each with its buttons. Those that you may approve come first. */
export function OpenQuestions({ questions }: { questions: Question[] }) {
  // The dialog outlives its row, which goes when somebody else answers.
  const [chosen, setChosen] = useState<{ question: Question; decision: Decision } | null>(null)
  const onClose = () => setChosen(null)
  const sorted = [...questions].sort((a, b) => Number(b.may_approve) - Number(a.may_approve))
  return (
    <>
      {questions.length > 0 && (
        <section className="open-questions" aria-label="Waiting for approval">
          <h3>Waiting for approval</h3>
          {sorted.map((question) => (
            <Row
              key={`${question.run}/${question.task}/${question.id}`}
              question={question}
              onChoose={(decision) => setChosen({ question, decision })}
            />
          ))}
        </section>
      )}
      {chosen && (
        <Dialog
          title={`${chosen.decision} ${chosen.question.task} of ${chosen.question.workflow}?`}
          isText
          onClose={onClose}
        >
          <WhichRun id={chosen.question.run} />
          <QuestionForm
            question={chosen.question}
            dialog={{ decision: chosen.decision, onClose }}
          />
        </Dialog>
      )}
    </>
  )
}

/** The ID, date and params of a run, which tell its approval from those of other runs. */
function WhichRun({ id }: { id: string }) {
  const { data } = useRead<Run>(address(["runs", id]), { every: false })
  const facts = data ? [dataDate(data), paramsText(data)] : []
  return <p className="question-run quiet">{[`Run ${id}`, ...facts].filter(Boolean).join(", ")}</p>
}

interface RowProps {
  question: Question
  onChoose: (decision: Decision) => void
}

/** A row cuts the text, so its buttons open the whole question before anything is sent. */
function Row({ question, onChoose }: RowProps) {
  const { run, task, workflow, text, asked, may_approve, may_decline } = question
  return (
    <div className="open-question">
      <a className="cut-text" href={href(runPath(run, task))}>
        <b>{workflow}</b> {text}
      </a>
      <span className="quiet">
        {!may_approve && "for someone else, "}
        <Ago time={asked} />
      </span>
      <div className="buttons">
        {may_approve && (
          <button type="button" className="button primary" onClick={() => onChoose("Approve")}>
            Approve…
          </button>
        )}
        {may_decline && (
          <button type="button" className="button" onClick={() => onChoose("Decline")}>
            Decline…
          </button>
        )}
      </div>
      <WhichRun id={run} />
    </div>
  )
}
