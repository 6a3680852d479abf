import { address } from "../api/http"
import { useRead } from "../api/queries"
import type { Model } from "../api/types"

/** The field `name` of a form that adds a version to a new or existing model. */
export function ModelNameField({ suggested }: { suggested: string }) {
  const known = useRead<{ items: Model[] }>(address(["models"], { limit: 100 }))
  return (
    <>
      <label>
        Model name
        <input
          className="field"
          name="name"
          list="known-models"
          defaultValue={suggested}
          onFocus={({ currentTarget }) => currentTarget.select()}
          required
          autoComplete="off"
        />
        <span className="quiet">If the model exists, this adds a version to it.</span>
      </label>
      <datalist id="known-models">
        {known.data?.items.map(({ name }) => (
          <option key={name} value={name} />
        ))}
      </datalist>
    </>
  )
}
