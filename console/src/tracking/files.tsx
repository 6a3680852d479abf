import { skipToken, useQuery } from "@tanstack/react-query"
import { useCallback, useMemo } from "react"
import { address } from "../api/http"
import { useRead } from "../api/queries"
import type { TaskFile, TaskFiles } from "../api/types"
import { ProblemText } from "../parts/problem_text"
import { bytes } from "../parts/text"
import { FilesBeside, MarkdownText } from "../run/markdown_text"
import { TableView } from "../run/table_view"
import { readFileTable } from "./file_table"
import { captionOf } from "./pictures"
import { RegisterFiles } from "./register_files"
import { findBeside, isMarkdown, isPicture, picturesOf, urlOf } from "./report_files"
import { useSettings } from "./settings"
import "./files.css"

/** The addresses of files are valid for about 10 minutes. */
export const RENEW_MS = 240_000
/** Of a longer text only the beginning is shown. */
const TEXT_BYTES = 256 * 1024

const isPage = (file: TaskFile) => file.media_type === "text/html"
const isText = (file: TaskFile) => file.media_type === "text/plain"
/** A shared link can open a file that is far down the page. */
const reveal = (row: HTMLElement | null) => row?.scrollIntoView({ block: "nearest" })

/** The files that an attempt has kept; by default the last one that has kept any. */
export function Files({ run, task, attempt }: { run: string; task: string; attempt?: number }) {
  const path = address(["runs", run, "tasks", task, "files"], { attempt })
  const { data, error } = useRead<TaskFiles>(path, { every: RENEW_MS })
  return (
    <section className="task-tab files" aria-label="Files">
      {error?.status === 404 ? (
        // An experiment outlives its jobs, and has roles of its own.
        <p className="empty">
          The files of run {run} aren't available: it was deleted, or your role doesn't include it.
        </p>
      ) : (
        <ProblemText error={error} />
      )}
      {data && <RegisterFiles run={run} task={task} kept={data} />}
      <FileList files={data?.items ?? []} place={path} />
      {data?.warnings?.map((line) => (
        <p key={line} className="files-left-out">
          Warning: {line}
        </p>
      ))}
      {data?.left_out.map((line) => (
        <p key={line} className="files-left-out">
          Not kept: {line}
        </p>
      ))}
    </section>
  )
}

/** Pictures and texts are shown here, HTML in a tab. `place` tells folders apart. */
export function FileList({ files, place }: { files: TaskFile[]; place: string }) {
  const [settings, change] = useSettings()
  const open = files.find(({ name }) => name === settings.get("file"))
  return (
    <>
      <div className="files-pictures">
        {picturesOf(files).map((file) => (
          <a key={file.name} href={urlOf(file)} target="_blank" rel="noreferrer">
            <img src={urlOf(file)} alt="" loading="lazy" />
            <span className="quiet cut-text" title={file.name}>
              {captionOf(file.name)}
            </span>
          </a>
        ))}
      </div>
      <ul className="files-list">
        {files.map((file) => (
          <li key={file.name}>
            <div className="files-row" ref={file === open ? reveal : null}>
              {isPage(file) ? (
                <a className="text cut-text" href={urlOf(file)} target="_blank" rel="noreferrer">
                  {file.name} <span className="quiet">opens in a tab</span>
                </a>
              ) : isPicture(file) || isText(file) ? (
                <button
                  type="button"
                  className="cut-text"
                  aria-expanded={file === open}
                  onClick={() => change({ file: file === open ? "" : file.name })}
                >
                  {file.name}
                </button>
              ) : (
                <span className="cut-text">{file.name}</span>
              )}
              <span className="number">{bytes(file.size)}</span>
              <a
                className="text quiet"
                href={urlOf(file)}
                download
                aria-label={`Download ${file.name}`}
              >
                Download
              </a>
            </div>
            {file === open && isPicture(file) && <img src={urlOf(file)} alt={file.name} />}
            {file === open && isText(file) && <Text file={file} files={files} place={place} />}
          </li>
        ))}
      </ul>
    </>
  )
}

async function readBeginning(url: string, signal: AbortSignal): Promise<string> {
  const response = await fetch(url, { signal })
  if (!response.ok || !response.body) throw new Error(`the server returned ${response.status}`)
  const reader = response.body.getReader()
  const decoder = new TextDecoder()
  let text = ""
  for (let left = TEXT_BYTES; left > 0; ) {
    const { value } = await reader.read()
    if (!value) break
    text += decoder.decode(value.subarray(0, left), { stream: true })
    left -= value.length
  }
  await reader.cancel()
  return text
}

export const useText = (file: TaskFile | undefined, place: string) =>
  useQuery({
    queryKey: ["file", place, file?.name, file?.size],
    queryFn: file ? ({ signal }) => readBeginning(urlOf(file), signal) : skipToken,
    staleTime: Number.POSITIVE_INFINITY,
  })

/** A text, a table or Markdown, whose pictures and links can name the other `files`. */
export function Text({ file, files, place }: { file: TaskFile; files: TaskFile[]; place: string }) {
  const { data, error } = useText(file, place)
  const findFile = useCallback(
    (path: string) => {
      const found = findBeside(files, file.name, path)
      return found && urlOf(found)
    },
    [files, file.name],
  )
  const isWhole = file.size <= TEXT_BYTES
  const table = useMemo(
    () => readFileTable(file.name, data ?? "", isWhole),
    [file.name, data, isWhole],
  )
  return (
    <>
      <ProblemText error={error} />
      {isMarkdown(file) ? (
        <FilesBeside.Provider value={findFile}>
          <MarkdownText source={data ?? ""} />
        </FilesBeside.Provider>
      ) : table ? (
        <TableView table={table} />
      ) : (
        data !== undefined && <pre>{data}</pre>
      )}
      {!isWhole && <p className="empty">These are the first {bytes(TEXT_BYTES)}.</p>}
    </>
  )
}
