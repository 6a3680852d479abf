import { Dialog } from "../parts/dialog"
import { ProblemText } from "../parts/problem_text"
import { useUnseenError } from "../parts/use_change"

/** Shows why a change failed if its form is gone, such as when somebody else was faster. */
export function UnseenError() {
  const [error, dismiss] = useUnseenError()
  if (!error) return null
  return (
    <Dialog title="Your last action failed" isText onClose={dismiss}>
      <ProblemText error={error} />
      <div className="buttons dialog-buttons">
        <button type="button" className="button" onClick={dismiss}>
          Close
        </button>
      </div>
    </Dialog>
  )
}
