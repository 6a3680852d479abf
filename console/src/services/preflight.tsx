import { address } from "../api/http"
import { useMe } from "../api/me"
import { CALM_MS, useRead } from "../api/queries"
import { allows } from "../api/rights"
import type { RecordList, ServiceDetail } from "../api/types"
import { Table } from "../datasets/parts"
import { ProblemText } from "../parts/problem_text"
import { WithCode } from "../parts/with_code"
import { revisionName } from "./present"
import "./preflight.css"

/** How the newest revision differs from the one before. Only authors may see the examples. */
export function Preflight({ service }: { service: ServiceDetail }) {
  const me = useMe()
  const { name, version, model, preflight, rejected } = service
  const mayRead = (preflight.length > 0 || rejected) && me && allows(me.grants, "author", name)
  const path = mayRead ? address(["services", name, "records"], { limit: 1 }) : null
  const records = useRead<RecordList>(path, { every: CALM_MS })
  const examples = records.data?.differences.filter((each) => each.revision === version) ?? []
  if (preflight.length === 0 && examples.length === 0) return null
  return (
    <section className="preflight" aria-label="Preflight">
      <h2>Preflight of {revisionName(version, model)}</h2>
      <ul>
        {preflight.map((text) => (
          <li key={text}>
            <Sentence text={text} />
          </li>
        ))}
      </ul>
      <Examples examples={examples} />
      <ProblemText error={records.error} />
    </section>
  )
}

function Sentence({ text }: { text: string }) {
  return <WithCode text={`${text.charAt(0).toUpperCase()}${text.slice(1)}.`} />
}

function Examples({ examples }: { examples: RecordList["differences"] }) {
  const [first] = examples
  if (!first) return null
  return (
    <Table
      label="Requests with different answers"
      head={["Request", "Input", `Before (${first.live_model})`, `After (${first.model})`]}
    >
      {examples.map((each) => (
        <tr key={`${each.id} ${each.input}`}>
          <td className="id">{each.id}</td>
          <td className="preflight-value">{each.input}</td>
          <td className="preflight-value">{each.live_output}</td>
          <td className="preflight-value">{each.output}</td>
        </tr>
      ))}
    </Table>
  )
}
