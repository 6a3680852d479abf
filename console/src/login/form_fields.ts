import type { FormEvent } from "react"

export type Fields = (name: string) => string

/** Reads the fields of a form at the time of each call, so that no state keeps a password. */
export const fieldsOf =
  (form: HTMLFormElement): Fields =>
  (name) =>
    String(new FormData(form).get(name) ?? "")

/** Returns the handler of `onSubmit` that passes the fields of the form to `submit`. */
export const onSubmit =
  (submit: (fields: Fields) => void) =>
  (event: FormEvent<HTMLFormElement>): void => {
    event.preventDefault()
    submit(fieldsOf(event.currentTarget))
  }

/**
 * Returns false if a field can't be read, and has the browser say why, as it does in a `form`. The
 * value of such a field, such as April 31, is empty.
 */
export const isReadable = (fields: HTMLElement | null): boolean =>
  [...(fields?.querySelectorAll("input") ?? [])].every((input) => input.reportValidity())
