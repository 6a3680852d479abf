import type { Cluster } from "../api/types"
import { Command } from "../parts/command"
import "./grow.css"

/** What it means that a server is alone, and the commands that make a cluster of it. */
export function Grow({ cluster }: { cluster: Cluster }) {
  const address = cluster.members[0]?.address ?? ""
  // Servers on other machines do not reach an address of this one.
  const join = /^(127\.|localhost|\[::1\]|$)/.test(address) ? "HOST:PORT" : address
  return (
    <section className="grow">
      <h2>If this machine fails</h2>
      <p>
        While this machine is off, no workflow starts, and nothing can be read or changed. If its
        disk is lost, all runs, schedules and keys are lost with it, except those in a backup:
      </p>
      <Command text="grampus cluster snapshot backup.tar" />
      <h2>How to add servers</h2>
      <p>Three servers survive the loss of one, five the loss of two.</p>
      <ol>
        <li>
          <p>
            Install the extension <code>grampus_raft</code> on every machine that will be a server.
            It needs a C compiler. In a checkout of Grampus, run:
          </p>
          <Command text="pip install . ./raft" />
        </li>
        {cluster.is_node && (
          <li>
            <p>
              Stop this node, and start its data folder as the first server. It keeps all runs. A
              server runs no tasks itself, so it needs a worker.
            </p>
            <Command text={`grampus server start --data DIR --listen ${join} --init`} />
          </li>
        )}
        <li>
          <p>Create a token for each additional server. It works once, within an hour.</p>
          <Command text="grampus cluster token > s2.join" />
        </li>
        <li>
          <p>Start two more servers on other machines, each with its own token.</p>
          <Command
            text={`grampus server start --data DIR --name s2 --listen HOST:PORT --join ${join} --token-file s2.join`}
          />
        </li>
        <li>
          <p>Start workers in the same way.</p>
          <Command
            text={`grampus cluster token --role worker > w1.join
grampus worker start --data DIR --name w1 --join ${join} --token-file w1.join`}
          />
        </li>
      </ol>
    </section>
  )
}
