import { AddKey } from "../keys/add_key"
import { steps } from "../keys/folder"
import { Holders } from "../keys/holders"
import { KeyList, keysRoute } from "../keys/listing"
import { OpenKey } from "../keys/open_key"
import { go, href, useHashSearch } from "../routes/hash"
import "./keys.css"

/** The keys of the metadata center, by prefix like folders. The address holds prefix and key. */
export function KeysPage() {
  const search = new URLSearchParams(useHashSearch())
  const prefix = search.get("in") ?? ""
  const open = search.get("key")
  return (
    <main className="page">
      <header className="keys-head">
        <h1>Keys</h1>
        <nav aria-label="Folders">
          <a className="text" href={href("/keys")}>
            all
          </a>
          {steps(prefix).map(({ text, path }) => (
            <a key={path} className="text" href={href(keysRoute(path))}>
              {text}
            </a>
          ))}
        </nav>
        <input
          className="field mono"
          type="search"
          aria-label="Key prefix"
          placeholder="Prefix, such as /app/"
          autoComplete="off"
          spellCheck={false}
          value={prefix}
          onChange={(event) => go(keysRoute(event.target.value), { replace: true })}
        />
        <AddKey prefix={prefix} />
      </header>
      <div className={open === null ? undefined : "keys-columns"}>
        <KeyList start={prefix} open={open} />
        {open !== null && <OpenKey key={open} name={open} prefix={prefix} />}
      </div>
      {prefix === "" && <Holders />}
    </main>
  )
}
