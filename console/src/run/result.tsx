import { useMutation } from "@tanstack/react-query"
import { address, readFile } from "../api/http"
import { useRead } from "../api/queries"
import type { Result as ResultAnswer } from "../api/types"
import { ProblemText } from "../parts/problem_text"
import { bytes } from "../parts/text"
import { saveFile } from "./download"
import { describe, ResultPreview } from "./result_preview"
import { FullText, Values } from "./values"

/** The browser holds a download in memory. */
const MAX_DOWNLOAD_BYTES = 256 * 1024 * 1024

const FORMATS = {
  json: ["JSON", "json"],
  pickle: ["a Python object", "pickle"],
  notebook: ["in the notebook", "ipynb"],
  none: ["", ""],
}

const about = ({ preview, encoding, size }: ResultAnswer) =>
  `${preview ? describe(preview) : FORMATS[encoding][0]}, ${bytes(size)}`

interface ResultProps {
  run: string
  task: string
  /** Shows all of it, instead of one line that opens a dialog. */
  isTab?: boolean
}

/** What a task has returned. A Python object has a preview, and is offered as a file. */
export function Result({ run, task, isTab }: ResultProps) {
  const path = address(["runs", run, "tasks", task, "result"])
  const { data, error } = useRead<ResultAnswer>(path, { every: false })
  const save = useMutation({
    mutationFn: async () => {
      const file = await readFile(path, "application/octet-stream")
      saveFile(`${run}-${task}.${FORMATS[data?.encoding ?? "none"][1]}`, [file], file.type)
    },
  })
  // The notebook has a button of its own, and that of a failed task has no result.
  if (data?.encoding === "notebook" && (data.state !== "SUCCEEDED" || data.value === null)) {
    return isTab ? <p className="empty">The notebook returned no value.</p> : null
  }
  const download = data?.encoding !== "notebook" && (
    <button
      type="button"
      className="button"
      disabled={save.isPending}
      onClick={() => save.mutate()}
    >
      {save.isPending ? "Downloading…" : "Download"}
    </button>
  )
  if (isTab) {
    return (
      // biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard has to be able to scroll it
      <section className="result-tab" aria-label="Result" tabIndex={0}>
        <ProblemText error={error ?? save.error} />
        {data?.encoding === "none" && <p className="empty">The task returned no value.</p>}
        {data && data.encoding !== "none" && (
          <>
            <div className="result-tab-bar">
              <span className="quiet">{about(data)}</span>
              {data.size <= MAX_DOWNLOAD_BYTES && download}
            </div>
            {data.inline && <FullText value={data.value} />}
            {!data.inline && data.preview && <ResultPreview preview={data.preview} />}
          </>
        )}
      </section>
    )
  }
  return (
    <div className="inspector-result">
      {data?.inline ? (
        <Values title="Result" values={{ result: data.value }} buttons={download} />
      ) : (
        data &&
        data.encoding !== "none" && (
          <>
            <span className="quiet">result: {about(data)}</span>{" "}
            {data.size <= MAX_DOWNLOAD_BYTES && download}
            {data.preview && <ResultPreview preview={data.preview} />}
          </>
        )
      )}
      <ProblemText error={error ?? save.error} />
    </div>
  )
}
