import { address, send } from "../api/http"
import type { Pool } from "../api/types"
import type { Fields } from "../login/form_fields"
import { FormDialog } from "../people/form_dialog"

/** Changes the slots and the rate of a pool. */
export function PoolForm({ pool, onClose }: { pool: Pool; onClose: () => void }) {
  async function submit(field: Fields) {
    const body = { places: Number(field("places")), rate: field("rate").trim() || "none" }
    await send(address(["pools", pool.name]), { method: "PUT", body })
    return null
  }
  return (
    <FormDialog title={`Pool ${pool.name}`} action="Save" submit={submit} onClose={onClose}>
      <label>
        Slots
        <input
          className="field"
          type="number"
          name="places"
          min={0}
          required
          defaultValue={pool.places}
        />
      </label>
      <label>
        Rate
        <input
          className="field"
          name="rate"
          placeholder="no limit"
          defaultValue={pool.rate ?? ""}
        />
        <span className="quiet">how many attempts may start in a period, such as 60/1m</span>
      </label>
      <p className="quiet">Running tasks continue, even if they exceed the new limits.</p>
    </FormDialog>
  )
}
