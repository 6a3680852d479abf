import { useQuery } from "@tanstack/react-query"
import { LOGIN_QUERY, login, readInvitation } from "../api/login"
import { ProblemText } from "../parts/problem_text"
import { useChange } from "../parts/use_change"
import { type Fields, onSubmit } from "./form_fields"
import { NewPassword, newPassword } from "./new_password"
import { SingleSignOnButton, useMethods } from "./single_sign_on"
import "./login_form.css"

interface InvitationFormProps {
  invitation: string
  onLeave: () => void
}

/** The page at which an invited person chooses a password, or single sign-on. */
export function InvitationForm({ invitation, onLeave }: InvitationFormProps) {
  const { data: methods } = useMethods()
  const { data, error } = useQuery({
    queryKey: [LOGIN_QUERY, invitation],
    queryFn: () => readInvitation(invitation),
    refetchOnWindowFocus: false,
  })
  const accept = useChange({
    mutationFn: async (field: Fields) => login({ invitation, password: newPassword(field) }),
    onSuccess: onLeave,
  })
  if (error) {
    return (
      <main className="login-form">
        <div>
          <h1>This invitation doesn't work</h1>
          <ProblemText error={error} />
          <button type="button" className="button" onClick={onLeave}>
            Go to the console
          </button>
        </div>
      </main>
    )
  }
  if (!data) return null
  return (
    <main className="login-form">
      <div>
        <h1>Welcome to Grampus</h1>
        <p>
          Your user name is <b>{data.user}</b>. Choose{" "}
          {methods?.sso ? "how you want to log in" : "a password"}.
        </p>
        {methods && <SingleSignOnButton methods={methods} invitation={invitation} />}
        <form onSubmit={onSubmit(accept.mutate)}>
          <NewPassword user={data.user} />
          <ProblemText error={accept.error} />
          <button
            type="submit"
            className={methods?.sso ? "button" : "button primary"}
            disabled={accept.isPending}
          >
            Set the password and log in
          </button>
        </form>
      </div>
    </main>
  )
}
