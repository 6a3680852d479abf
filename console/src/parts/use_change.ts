/** How every form and button sends a change. */

import { type UseMutationOptions, useMutation } from "@tanstack/react-query"
import { useEffect, useRef, useState } from "react"

const unseenErrors = new EventTarget()
const announce = (error: unknown) =>
  unseenErrors.dispatchEvent(new CustomEvent("unseen", { detail: error }))

/**
 * Works like `useMutation`, but sends one change at a time: a second click can come before the
 * button is disabled. If its component is gone before it could show an error, the page shows it.
 */
export function useChange<Answer = unknown, Failure = Error, Input = void>(
  options: UseMutationOptions<Answer, Failure, Input>,
) {
  const mutation = useMutation(options)
  const state = useRef({ isSending: false, isGone: false, unseen: null as unknown }).current
  useEffect(() => {
    if (mutation.error) state.unseen = null
  }, [mutation.error, state])
  useEffect(
    () => () => {
      state.isGone = true
      if (state.unseen) announce(state.unseen)
    },
    [state],
  )
  async function mutate(input: Input): Promise<void> {
    if (state.isSending) return
    state.isSending = true
    try {
      await mutation.mutateAsync(input)
    } catch (error) {
      if (state.isGone) announce(error)
      else state.unseen = error
    } finally {
      state.isSending = false
    }
  }
  return { ...mutation, mutate }
}

/** The last error that its own form couldn't show, and the function that dismisses it. */
export function useUnseenError(): [unknown, () => void] {
  const [error, setError] = useState<unknown>(null)
  useEffect(() => {
    const show = (event: Event) => setError((event as CustomEvent).detail)
    unseenErrors.addEventListener("unseen", show)
    return () => unseenErrors.removeEventListener("unseen", show)
  }, [])
  return [error, () => setError(null)]
}
