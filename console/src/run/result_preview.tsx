import type { Result } from "../api/types"
import { count } from "../parts/text"
import "./result_preview.css"

type Preview = NonNullable<Result["preview"]>

/** Such as "pandas.DataFrame, 1,200 × 4". */
export function describe({ type, shape }: Preview): string {
  if (shape.length === 1) return `${type}, ${count(shape[0] ?? 0, "item")}`
  const lengths = shape.map((length) => length.toLocaleString("en-US"))
  return lengths.length ? `${type}, ${lengths.join(" × ")}` : type
}

/** The first rows of a table or array, or the beginning of another Python object. */
export function ResultPreview({ preview: { columns, rows, text } }: { preview: Preview }) {
  if (columns.length === 0) return text ? <pre className="result-preview">{text}</pre> : null
  return (
    <div className="result-preview">
      <table aria-label="First rows">
        <thead>
          <tr>
            {columns.map(([name, type], place) => (
              <th key={place} scope="col">
                {name} <span className="quiet">{type}</span>
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.map((row, number) => (
            <tr key={number}>
              {row.map((cell, place) => (
                <td key={place}>{cell}</td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  )
}
