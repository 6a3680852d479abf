/** The fields of the form that tries a model: one for each input. */

import type { Input } from "./example"
import { initialText, kindOf, MAX_FILE_BYTES, toInput } from "./try_request"

export function InputField({ input }: { input: Input }) {
  const { name } = input
  const kind = kindOf(input)
  const field = { name, className: "field", defaultValue: initialText(input) }
  return (
    // biome-ignore lint/a11y/noLabelWithoutControl: each kind has one
    <label className={kind === "number" || kind === "boolean" ? "" : "wide"}>
      {kind === "json" ? `${name} (JSON, one entry for each row)` : name}
      {kind === "file" && <input type="file" name={name} required />}
      {kind === "text" && <textarea {...field} rows={1} />}
      {kind === "json" && <textarea {...field} rows={2} required />}
      {kind === "number" && <input {...field} />}
      {kind === "boolean" && (
        <select {...field}>
          <option value="false">false</option>
          <option value="true">true</option>
        </select>
      )}
    </label>
  )
}

function toBase64(file: File): Promise<string> {
  return new Promise((resolve, reject) => {
    if (file.size > MAX_FILE_BYTES) {
      throw new Error(`${file.name} is larger than ${MAX_FILE_BYTES >> 20} MiB: send it with curl`)
    }
    const reader = new FileReader()
    reader.onload = () => resolve(String(reader.result).split(",").at(-1) ?? "")
    reader.onerror = () => reject(new Error(`${file.name} can't be read`))
    reader.readAsDataURL(file)
  })
}

/** Returns the inputs with the values of their fields. Throws an Error for a wrong value. */
export function readInputs(inputs: Input[], fields: FormData): Promise<Input[]> {
  return Promise.all(
    inputs.map(async (input) => {
      const value = fields.get(input.name) ?? ""
      return toInput(input, typeof value === "string" ? value : await toBase64(value))
    }),
  )
}
