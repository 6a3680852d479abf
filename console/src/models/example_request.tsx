import type { Service } from "../api/types"
import { Command } from "../parts/command"
import { ProblemText } from "../parts/problem_text"
import { countValues, curl, MAX_VALUES, python } from "./example"
import { useModelInputs } from "./model_inputs"
import "./example_request.css"

/** A request to the model that a service serves, for `curl` and Python. */
export function ExampleRequest({ service }: { service: Service }) {
  const { name, url, live_model } = service
  const { manifest, inputs, example, isLoading } = useModelInputs(service)
  if (!manifest || !url || isLoading) return null
  const addExample = <code>grampus model add --example FILE</code>
  return (
    <section className="example-request" aria-label="Example request">
      <h2>Example request</h2>
      {example.error?.status !== 403 && <ProblemText error={example.error} />}
      {inputs.length === 0 ? (
        <p className="quiet">
          The inputs of {live_model} are not known. To get a request here, use {addExample}.
        </p>
      ) : (
        <>
          <p className="quiet">
            {example.data ? (
              `Based on the example saved with ${live_model}.`
            ) : (
              <>
                From the inputs of {live_model}. Replace the placeholder values, or use {addExample}
                .
              </>
            )}
            {url.startsWith("https:") && " ca.pem is a copy of DATA/tls/ca.pem."}
          </p>
          {countValues(inputs) <= MAX_VALUES && (
            <Command text={curl(name, url, inputs)} label="the curl command" />
          )}
          <Command text={python(name, inputs)} label="the Python code" />
        </>
      )}
    </section>
  )
}
