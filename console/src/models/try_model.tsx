import { type FormEvent, Fragment, useRef, useState } from "react"
import { address, send } from "../api/http"
import { writeJson } from "../api/json"
import type { Service, ServiceTry } from "../api/types"
import { ProblemText } from "../parts/problem_text"
import { useChange } from "../parts/use_change"
import type { Input } from "./example"
import { useModelInputs } from "./model_inputs"
import { InputField, readInputs } from "./try_fields"
import { chatReply, formatted, outputsOf } from "./try_request"
import "./try_model.css"

/** A little longer than the server waits for the service. */
const TIMEOUT_MS = 130_000
const MODES = { infer: "Form", invocations: "JSON", chat: "Chat" }
type Endpoint = keyof typeof MODES

interface Message {
  role: "user" | "assistant"
  content: string
}

/** The inputs as they were last known, so that the form survives sleep, waking and rollouts. */
function useKnownInputs(service: Service) {
  const read = useModelInputs(service)
  const known = useRef<typeof read | null>(null)
  const isForgotten = read.inputs.length === 0 && read.manifest === known.current?.manifest
  if (read.manifest && !read.isLoading && !isForgotten) known.current = read
  return known.current
}

/** A form that sends a request to the model of a service, and shows the response. */
export function TryModel({ service }: { service: Service }) {
  const known = useKnownInputs(service)
  const [chosen, setChosen] = useState<Endpoint>()
  if (!known || service.stopped) return null
  const { inputs, mayChat } = known
  const offered: Endpoint[] = ["invocations"]
  if (inputs.length > 0) offered.unshift("infer")
  if (mayChat) offered.unshift("chat")
  const endpoint = chosen && offered.includes(chosen) ? chosen : (offered[0] ?? "invocations")
  return (
    // Once you use a mode, it stays, even if the service offers a better one after it wakes.
    <section className="try-model" aria-label="Try it" onFocus={() => setChosen(endpoint)}>
      <header>
        <h2>Try it</h2>
        {offered.length > 1 &&
          offered.map((each) => (
            <button
              key={each}
              type="button"
              className={each === endpoint ? "button" : "button plain"}
              aria-pressed={each === endpoint}
              onClick={() => setChosen(each)}
            >
              {MODES[each]}
            </button>
          ))}
      </header>
      <TryForm key={endpoint} name={service.name} endpoint={endpoint} inputs={inputs} />
    </section>
  )
}

function TryForm({
  name,
  endpoint,
  inputs,
}: {
  name: string
  endpoint: Endpoint
  inputs: Input[]
}) {
  const [messages, setMessages] = useState<Message[]>([])
  const post = (body: string) =>
    send<ServiceTry>(address(["services", name, "try"]), {
      body: { endpoint, body },
      timeoutMs: TIMEOUT_MS,
    })
  const call = useChange({
    mutationFn: async (form: HTMLFormElement) => {
      const fields = new FormData(form)
      if (endpoint === "infer") return post(writeJson({ inputs: await readInputs(inputs, fields) }))
      const text = String(fields.get("text"))
      if (endpoint === "invocations") return post(text)
      const asked: Message[] = [...messages, { role: "user", content: text }]
      const response = await post(writeJson({ model: name, messages: asked }))
      const content = chatReply(response.body)
      if (content !== null) {
        setMessages([...asked, { role: "assistant", content }])
        form.reset()
      }
      return response
    },
  })
  const onSubmit = (event: FormEvent<HTMLFormElement>) => {
    event.preventDefault()
    call.mutate(event.currentTarget)
  }
  return (
    <>
      {messages.map(({ role, content }, index) => (
        <p key={index} className={`try-message ${role}`}>
          <b>{role === "user" ? "You" : name}</b>
          {content}
        </p>
      ))}
      <form onSubmit={onSubmit}>
        {endpoint === "infer" ? (
          inputs.map((input) => <InputField key={input.name} input={input} />)
        ) : (
          <label className="wide">
            {endpoint === "chat" ? "Message" : "Body for /invocations"}
            <textarea
              className="field"
              name="text"
              rows={3}
              required
              defaultValue={endpoint === "chat" ? "" : '{"inputs": {}}'}
            />
          </label>
        )}
        <div className="buttons wide">
          <button type="submit" className="button primary" disabled={call.isPending}>
            {call.isPending ? "Waiting…" : "Send"}
          </button>
          {messages.length > 0 && (
            <button
              type="button"
              className="button plain"
              disabled={call.isPending}
              onClick={() => {
                setMessages([])
                call.reset()
              }}
            >
              New chat
            </button>
          )}
        </div>
      </form>
      <ProblemText error={call.error} />
      <div role="status">{call.data && <Response response={call.data} />}</div>
    </>
  )
}

function Response({ response }: { response: ServiceTry }) {
  const { status, duration_ms, version, body, is_cut } = response
  const outputs = outputsOf(body)
  return (
    <>
      <p className="quiet">
        <b className={status < 400 ? "" : "try-failed"}>Status {status}</b> in{" "}
        {duration_ms.toLocaleString("en-US")} ms{version && `, from ${version}`}
        {is_cut && ". Only the first MiB is shown."}
      </p>
      <dl>
        {outputs.map(([name, value]) => (
          <Fragment key={name}>
            <dt>{name}</dt>
            <dd>{value.length > 500 ? `${value.slice(0, 500)}…` : value}</dd>
          </Fragment>
        ))}
      </dl>
      <details open={outputs.length === 0 && chatReply(body) === null}>
        <summary>Response</summary>
        {/* biome-ignore lint/a11y/noNoninteractiveTabindex: it scrolls */}
        <pre tabIndex={0}>{formatted(body)}</pre>
      </details>
    </>
  )
}
