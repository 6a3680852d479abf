import { address } from "../api/http"
import { useRead } from "../api/queries"
import type { ModelDetail, ModelVersionDetail } from "../api/types"
import { WithCode } from "../parts/with_code"

/** Each version needs a request. `grampus model show` has the warning of any version. */
const MAX_EXAMINED = 10

/** Warnings for the versions in use whose columns can only be guessed. */
export function Guesses({ model: { name, newest, aliases, services } }: { model: ModelDetail }) {
  const used = new Set([
    ...services.flatMap(({ serving }) => serving ?? []),
    ...aliases.map(({ version }) => version),
    newest.version,
  ])
  return [...used]
    .slice(0, MAX_EXAMINED)
    .map((version) => <Guess key={version} model={name} version={version} />)
}

function Guess({ model, version }: { model: string; version: number }) {
  const path = address(["models", model, "versions", version])
  const warning = useRead<ModelVersionDetail>(path, { isFixed: true }).data?.warning
  return warning ? (
    <p className="alert model-alert">
      Warning: <WithCode text={warning} />.
    </p>
  ) : null
}
