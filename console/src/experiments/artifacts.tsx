import { useState } from "react"
import type { TaskFile } from "../api/types"
import { Loading } from "../parts/loading"
import { ProblemText } from "../parts/problem_text"
import { useSettled } from "../parts/settled"
import { count, number } from "../parts/text"
import { Choice } from "../tracking/charts"
import { FileList, Files } from "../tracking/files"
import { useSettings } from "../tracking/settings"
import { folderOf, type LoggedRun } from "./present"
import { useExperimentView } from "./read"

const PAGE = 60

/** The pictures and files of a run, of each model that it has logged, and of its task. */
export function Artifacts({ run }: { run: LoggedRun }) {
  const [settings, change] = useSettings()
  const { "grampus.run": job, "grampus.task": task } = run.row.tags
  const choices = {
    artifacts: "Artifacts",
    ...Object.fromEntries(run.models.map(({ id, name }) => [id, `Model ${name}`])),
    ...(job && task && { task: "Task's files" }),
  }
  // A run that is made from a task's metrics has no artifacts of its own.
  const usual = run.row.name === `${job}/${task}` ? "task" : "artifacts"
  const chosen = Object.keys(choices).find((id) => id === settings.get("folder")) ?? usual
  const location = run.models.find(({ id }) => id === chosen)?.location ?? run.location
  return (
    <section className="files" aria-label="Pictures and files">
      <div className="logged-heading">
        <h2>Pictures and files</h2>
        {Object.keys(choices).length > 1 && (
          <Choice
            label="Folder"
            choices={choices}
            chosen={chosen}
            onChoose={(folder) => change({ folder, file: "" })}
          />
        )}
      </div>
      {chosen === "task" && job && task ? (
        <Files run={job} task={task} />
      ) : (
        <Folder key={location} location={location} />
      )}
    </section>
  )
}

function Folder({ location }: { location: string }) {
  const path = folderOf(location)
  const [text, setText] = useState("")
  const [limit, setLimit] = useState(PAGE)
  const open = useSettings()[0].get("file")
  const find = useSettled(text)
  const { data, error } = useExperimentView<{ items: TaskFile[]; total: number }>(
    "files",
    path === null ? null : { path, find },
  )
  if (path === null) {
    return (
      <p className="empty">
        These files are stored outside the cluster, at <code>{location}</code>.
      </p>
    )
  }
  const files = data?.items.filter(({ name }, at) => at < limit || name === open) ?? []
  const total = data?.total ?? 0
  return (
    <>
      {(total > PAGE || text || find) && (
        <input
          className="field logged-find"
          aria-label="Find a file"
          placeholder="Find a file"
          value={text}
          onChange={({ target }) => setText(target.value)}
        />
      )}
      <ProblemText error={error} />
      {!data && !error && <Loading />}
      {data?.total === 0 && <p className="empty">{find ? "No file matches." : "No files."}</p>}
      <FileList files={files} place={path} />
      {total > files.length && (
        <p className="empty">
          Showing {number(files.length)} of {count(total, "file")}.{" "}
          {files.length < (data?.items.length ?? 0) && (
            <button type="button" className="button" onClick={() => setLimit(limit * 2)}>
              Show more
            </button>
          )}
        </p>
      )}
    </>
  )
}
