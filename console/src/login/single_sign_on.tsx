import { useQuery } from "@tanstack/react-query"
import { LOGIN_QUERY, PAGE, readMethods, startSingleSignOn } from "../api/login"
import type { LoginMethods } from "../api/types"
import { ProblemText } from "../parts/problem_text"
import { useChange } from "../parts/use_change"

const RETRY_MS = 3_000

export const useMethods = () =>
  useQuery({
    queryKey: [LOGIN_QUERY],
    queryFn: readMethods,
    refetchInterval: ({ state }) => state.status === "error" && RETRY_MS,
  })

interface SingleSignOnProps {
  methods: LoginMethods
  invitation?: string
}

/** The button that leads to the provider, if there is one. */
export function SingleSignOnButton({ methods, invitation }: SingleSignOnProps) {
  const start = useChange({
    mutationFn: () =>
      startSingleSignOn(invitation ? "/" : window.location.hash.slice(1), invitation),
  })
  if (!methods.sso) return null
  // The provider sends the browser back to one address only, and the login has to begin there.
  const home = methods.url && new URL(methods.url).href.replace(/\/$/, "")
  return (
    <>
      {home && home !== PAGE ? (
        <a className="button primary" href={`${home}/${window.location.hash}`}>
          Single sign-on at {new URL(home).host}
        </a>
      ) : (
        <button
          type="button"
          className="button primary"
          disabled={start.isPending}
          onClick={() => start.mutate()}
        >
          Log in with single sign-on
        </button>
      )}
      <ProblemText error={start.error} />
      <p className="login-or">or</p>
    </>
  )
}
