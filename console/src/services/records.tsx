import { useState } from "react"
import { address } from "../api/http"
import { useMe } from "../api/me"
import { CALM_MS, useRead } from "../api/queries"
import { allows } from "../api/rights"
import type { OutputSeriesList, RecordList } from "../api/types"
import { Table } from "../datasets/parts"
import { ProblemText } from "../parts/problem_text"
import { bytes, number } from "../parts/text"
import { moment, ms, useNow } from "../parts/time"
import { datasetPath, href, lineagePath } from "../routes/hash"
import { Chart } from "./chart"
import "./records.css"

const SHOWN = 10
const CHARTS_MS = 60_000
/** For the newest version and the two before it. */
const LOOKS = ["main", "second", "third"] as const

/** The requests that a service has recorded. Only its authors may see them. */
export function Records({ name }: { name: string }) {
  const me = useMe()
  return me && allows(me.grants, "author", name) ? <Recent key={name} name={name} /> : null
}

function Recent({ name }: { name: string }) {
  const now = useNow()
  const [id, setId] = useState("")
  const path = address(["services", name, "records"], id ? { id } : { limit: SHOWN })
  const { data, error } = useRead<RecordList>(path, { every: id ? CHARTS_MS : CALM_MS, keep: true })
  if (!data) return <ProblemText error={error} />
  if (!(data.sample || data.stored)) return null
  return (
    <section className="charts records" aria-label="Records">
      <header>
        <h2>Records</h2>
        <span className="quiet">
          {data.sample ? `${Number((100 * data.sample).toPrecision(6))} % of requests` : "Off"},{" "}
          {number(data.stored)} stored ({bytes(data.size)}) in{" "}
          <a className="text" href={href(datasetPath(`${name}.records`))}>
            {name}.records
          </a>
          , {number(data.dropped)} dropped
        </span>
        <input
          className="field"
          type="search"
          aria-label="Request ID"
          placeholder="Request ID, then Enter"
          maxLength={512}
          onKeyDown={(event) => event.key === "Enter" && setId(event.currentTarget.value.trim())}
          onChange={(event) => event.target.value === "" && setId("")}
        />
      </header>
      <ProblemText error={error} />
      {data.stored > 0 && <Outputs name={name} />}
      {data.items.length === 0 ? (
        <p className="empty">
          {id ? "No record has this ID." : "No records yet."} New ones take about 10 seconds to
          appear.
        </p>
      ) : (
        <Table
          label="Recorded requests"
          head={["ID", "Time", "Version", "Status", "Input", "Output"]}
        >
          {data.items.map((each) => {
            const [model, version] = each.version.split("@")
            return (
              <tr key={`${each.id} ${each.time} ${each.duration_ms}`}>
                <td className="id">
                  <div className="records-id cut-text" title={each.id}>
                    {each.id}
                  </div>
                </td>
                <td>{moment(each.time, now)}</td>
                <td>
                  {model && version && (
                    <a className="text" href={href(lineagePath(model, version))}>
                      {each.version}
                    </a>
                  )}
                </td>
                <td>{each.status}</td>
                <td className="records-body">{each.input}</td>
                <td className="records-body">
                  {each.output} {each.note && <span className="quiet">({each.note})</span>}
                </td>
              </tr>
            )
          })}
        </Table>
      )}
    </section>
  )
}

/** A chart for each output, with a line for each of the versions that have answered last. */
function Outputs({ name }: { name: string }) {
  const [pointed, setPointed] = useState<number | null>(null)
  const path = address(["services", name, "records", "outputs"])
  const { data, error } = useRead<OutputSeriesList>(path, { every: CHARTS_MS })
  const lines = (data?.items ?? [])
    .map(({ output, version, points }) => ({
      output,
      name: version,
      // The empty samples leave gaps where a version had no requests.
      samples: points.flatMap(({ start, end, value }, at) => [
        ...(points[at - 1]?.end === start
          ? []
          : [{ start: ms(start), end: ms(start), value: null }]),
        { start: ms(start), end: ms(end), value },
      ]),
    }))
    .toSorted((one, other) => (other.samples.at(-1)?.end ?? 0) - (one.samples.at(-1)?.end ?? 0))
  const versions = [...new Set(lines.map((each) => each.name))]
  const shown = lines.flatMap((each) => {
    const look = LOOKS[versions.indexOf(each.name)]
    return look ? [{ ...each, look }] : []
  })
  const times = shown.flatMap(({ samples }) => samples.map(({ end }) => end))
  return (
    <>
      {versions.length > LOOKS.length && (
        <p className="quiet">
          The charts show the {LOOKS.length} most recent of {versions.length} versions.
        </p>
      )}
      <div className="charts-row">
        <ProblemText error={error} />
        {[...new Set(shown.map(({ output }) => output))].map((output) => (
          <Chart
            key={output}
            title={output}
            series={shown.filter((each) => each.output === output)}
            format={(value) => String(Number(value.toPrecision(3)))}
            least={0.001}
            from={Math.min(...times)}
            to={Math.max(...times)}
            pointed={pointed}
            onPoint={setPointed}
          />
        ))}
      </div>
    </>
  )
}
