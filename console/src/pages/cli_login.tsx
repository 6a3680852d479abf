import { address, send } from "../api/http"
import { useMe } from "../api/me"
import type { LoginCode } from "../api/types"
import { Command } from "../parts/command"
import { ProblemText } from "../parts/problem_text"
import { useTitle } from "../parts/title"
import { useChange } from "../parts/use_change"
import { useHashSearch } from "../routes/hash"
import "../login/login_form.css"

const MINUTES = 5

/** The page that `grampus login` opens. After a click, it shows the code for that terminal. */
export function CliLoginPage() {
  const challenge = new URLSearchParams(useHashSearch()).get("challenge") ?? ""
  return <CliLogin key={challenge} challenge={challenge} />
}

function CliLogin({ challenge }: { challenge: string }) {
  useTitle("Log in to the CLI")
  const me = useMe()
  const code = useChange({
    mutationFn: () =>
      send<LoginCode>(address(["login", "codes"]), {
        body: { challenge, expires_in: MINUTES * 60 },
      }),
  })
  if (!me) return null
  return (
    <main className="login-form">
      <div>
        <h1>Log in to the CLI</h1>
        {!/^[0-9a-f]{64}$/.test(challenge) ? (
          <p>
            This address is incomplete. Copy the whole address that <code>grampus login</code>{" "}
            printed.
          </p>
        ) : code.data ? (
          <>
            <p>Paste this code into your terminal within {MINUTES} minutes.</p>
            <Command text={code.data.code} label="the code" />
            <p className="quiet">Never send it to anybody: they could act as you.</p>
          </>
        ) : (
          <>
            <p>
              Continue only if you have just run <code>grampus login</code> yourself. That terminal
              will act as <b>{me.name}</b>.
            </p>
            <ProblemText error={code.error} />
            <button
              type="button"
              className="button primary"
              disabled={code.isPending}
              onClick={() => code.mutate()}
            >
              Show the code
            </button>
          </>
        )}
      </div>
    </main>
  )
}
