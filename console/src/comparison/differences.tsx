import { href } from "../routes/hash"
import { lookClass } from "../tracking/metric_chart"
import { distinctTexts } from "../tracking/scale"
import { countNames, metricNames } from "./rows"
import type { View } from "./use_view"
import "./differences.css"

/** The selected runs side by side: the params in which they differ, in full, and their metrics. */
export function Differences({ view: { selected, looks } }: { view: View }) {
  const params = [...countNames(selected, "params").keys()].filter(
    (name) => new Set(selected.map(({ params }) => params.get(name))).size > 1,
  )
  const metrics = metricNames(selected)
  const head = (title: string) => (
    <tr className="differences-head">
      <th scope="rowgroup" colSpan={selected.length + 1}>
        {title}
      </th>
    </tr>
  )
  return (
    // biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard has to be able to scroll it
    <section className="differences" aria-label="Differences" tabIndex={0}>
      <table>
        <thead>
          <tr>
            <td />
            {selected.map(({ id, name, path }) => (
              <th key={id} scope="col">
                <span className={`comparison-name ${lookClass(looks.get(id) ?? 0)}`}>
                  <i />
                  <a className="text" href={href(path)}>
                    {name}
                  </a>
                </span>
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {head(params.length > 0 ? "Params that differ" : "The params are the same")}
          {params.map((name) => (
            <tr key={name}>
              <th scope="row">{name}</th>
              {selected.map((row) => (
                <td key={row.id}>{row.params.get(name)}</td>
              ))}
            </tr>
          ))}
        </tbody>
        <tbody>
          {metrics.length > 0 && head("Metrics")}
          {metrics.map((name) => (
            <tr key={name}>
              <th scope="row">{name}</th>
              {distinctTexts(selected.map(({ metrics }) => metrics.get(name))).map((text, at) => (
                <td key={selected[at]?.id} title={selected[at]?.metrics.get(name)?.toString()}>
                  {text}
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </section>
  )
}
