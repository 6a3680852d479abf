import { address } from "../api/http"
import { useRead } from "../api/queries"
import type { DescendantList } from "../api/types"
import { href, lineagePath } from "../routes/hash"
import "./lineage.css"

const SHOWN = 5

/** The models that come from a run, beginning with those that are being served. */
export function RunModels({ run }: { run: string }) {
  const { data } = useRead<DescendantList>(address(["lineage"], { run }))
  if (!data?.items.length) return null
  const others = data.items.length - SHOWN
  return (
    <p className="lineage-models">
      <span className="quiet">Models from this run</span>
      {data.items.slice(0, SHOWN).map(({ model, version, services }) => (
        <span key={`${model}@${version}`}>
          <a className="text" href={href(lineagePath(model, version))}>
            {model}@{version}
          </a>
          {services.length > 0 && `, served by ${services.join(", ")}`}
        </span>
      ))}
      {others > 0 && <span className="quiet">and {others} more</span>}
    </p>
  )
}
