import { useId, useRef, useState } from "react"
import { answerQuestion } from "../api/changes"
import { useMayChange } from "../api/connection"
import { address, type Problem } from "../api/http"
import { own } from "../api/names"
import { LIVE_MS, useRead } from "../api/queries"
import type { Question, QuestionList } from "../api/types"
import { isReadable } from "../login/form_fields"
import { DialogButtons } from "../parts/dialog"
import { Ago, Until } from "../parts/live"
import { ProblemText } from "../parts/problem_text"
import { useChange } from "../parts/use_change"
import type { Param } from "../workflow/definition"
import { byField, initialText, readTexts, type Texts } from "../workflow/form_values"
import { Field, withoutFields } from "../workflow/start_form"
import "./questions.css"

/** The open questions of a run. That of `first`, to which a link has led, is at the top. */
export function RunQuestions({ run, first }: { run: string; first: string | undefined }) {
  const { data } = useRead<QuestionList>(address(["questions"], { run }), { every: LIVE_MS })
  const questions = [...(data?.items ?? [])].sort(
    (a, b) => Number(b.task === first) - Number(a.task === first),
  )
  // The key empties the form when a retry asks again.
  return questions.map((question) => <QuestionForm key={question.id} question={question} />)
}

export type Decision = "Approve" | "Decline"

interface QuestionFormProps {
  question: Question
  /** In a dialog, the person has already chosen, and only confirms. */
  dialog?: { decision: Decision; onClose: () => void }
}

/** It is no `form`, so that Enter in a field approves nothing. */
export function QuestionForm({ question, dialog }: QuestionFormProps) {
  const isDeclining = dialog?.decision === "Decline"
  const params = question.fields as unknown as Param[]
  const [texts, setTexts] = useState<Texts>(() =>
    Object.fromEntries(params.map((param) => [param.name, initialText(param)])),
  )
  const [reason, setReason] = useState("")
  const [errors, setErrors] = useState<Record<string, string>>({})
  const answer = useChange<unknown, Problem, Record<string, unknown> | undefined>({
    mutationFn: (fields) => answerQuestion(question, reason, fields),
    onSuccess: () => dialog?.onClose(),
    onError: (problem) => setErrors(byField(problem.problems).fields),
  })
  const isBusy = !useMayChange() || answer.isPending || answer.isSuccess
  const id = useId()
  const decline = () => answer.mutate(undefined)
  const section = useRef<HTMLElement>(null)
  function approve() {
    if (!isReadable(section.current)) return
    const filled = readTexts(params, texts)
    setErrors(filled.errors)
    if (Object.keys(filled.errors).length === 0) answer.mutate(filled.params)
  }
  return (
    <section
      ref={section}
      className={dialog ? "start-form" : "question start-form"}
      aria-label={`Approval ${question.task}`}
    >
      <div>
        {!dialog && <h2>{question.task} needs approval</h2>}
        <p className="quiet">
          Asked <Ago time={question.asked} />, expires <Until time={question.expires} />
          {question.who.length > 0 && `. For ${question.who.join(", ")}`}
        </p>
      </div>
      <p className="question-text">{question.text}</p>
      {question.may_approve &&
        !isDeclining &&
        params.map((param) => (
          <Field
            key={param.name}
            param={param}
            text={own(texts, param.name) ?? null}
            error={own(errors, param.name)}
            onChange={(text) => setTexts({ ...texts, [param.name]: text })}
          />
        ))}
      {question.refusal && <p className="quiet">You can't approve: {question.refusal}.</p>}
      {question.may_decline && (
        <>
          <div className="start-form-field">
            <label htmlFor={id}>
              Reason <span className="quiet">optional</span>
            </label>
            <input
              id={id}
              className="field"
              maxLength={300}
              value={reason}
              onChange={(event) => setReason(event.target.value)}
            />
          </div>
          <ProblemText error={answer.error && withoutFields(answer.error)} />
          {dialog ? (
            <DialogButtons
              action={dialog.decision}
              disabled={isBusy}
              onAction={isDeclining ? decline : approve}
              onClose={dialog.onClose}
            />
          ) : (
            <div className="buttons">
              <button
                type="button"
                className="button primary"
                disabled={isBusy || !question.may_approve}
                onClick={approve}
              >
                Approve
              </button>
              <button type="button" className="button" disabled={isBusy} onClick={decline}>
                Decline
              </button>
            </div>
          )}
        </>
      )}
    </section>
  )
}
