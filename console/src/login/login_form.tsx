import { login } from "../api/login"
import { ProblemText } from "../parts/problem_text"
import { useChange } from "../parts/use_change"
import { type Fields, onSubmit } from "./form_fields"
import { SingleSignOnButton, useMethods } from "./single_sign_on"
import "./login_form.css"

/** The page for a browser without a login. `error` says why a code or the provider was refused. */
export function LoginForm({ error: earlier }: { error: unknown }) {
  const { data: methods, isPending } = useMethods()
  const attempt = useChange({
    mutationFn: (field: Fields) =>
      login(
        field("token")
          ? { token: field("token").trim() }
          : { user: field("user"), password: field("password") },
      ),
  })
  if (isPending) return null
  const submit = onSubmit(attempt.mutate)
  const problem = <ProblemText error={attempt.isIdle ? earlier : attempt.error} />
  const tokenForm = (
    <form onSubmit={submit}>
      <label>
        {methods?.users ? "The node's token" : "Or paste the API token"}
        <input className="field" name="token" type="password" autoComplete="off" required />
      </label>
      <p className="quiet">
        It is in the file <code>token</code> of the server's data folder. The browser does not keep
        it.
      </p>
      <button
        type="submit"
        className={methods?.users ? "button" : "button primary"}
        disabled={attempt.isPending}
      >
        {methods?.users ? "Use the token" : "Log in"}
      </button>
    </form>
  )
  if (!methods?.users) {
    return (
      <main className="login-form">
        <div>
          <h1>Log in to Grampus</h1>
          <p>
            Run <code>grampus console</code> in a terminal: it opens this page with a login.
          </p>
          {problem}
          {tokenForm}
        </div>
      </main>
    )
  }
  return (
    <main className="login-form">
      <div>
        <h1>Log in to Grampus</h1>
        {problem}
        <SingleSignOnButton methods={methods} />
        <form onSubmit={submit}>
          <label>
            User name
            <input
              className="field"
              name="user"
              autoComplete="username"
              autoCapitalize="none"
              spellCheck={false}
              required
            />
          </label>
          <label>
            Password
            <input
              className="field"
              name="password"
              type="password"
              autoComplete="current-password"
              required
            />
          </label>
          <button
            type="submit"
            className={methods.sso ? "button" : "button primary"}
            disabled={attempt.isPending}
          >
            Log in
          </button>
        </form>
        <p className="quiet">Forgot your password? An admin can send you a new invitation.</p>
        <details>
          <summary>Use the node's token instead</summary>
          {tokenForm}
        </details>
      </div>
    </main>
  )
}
