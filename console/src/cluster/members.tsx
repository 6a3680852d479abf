import { address } from "../api/http"
import type { Cluster, Member } from "../api/types"
import { ActionButton } from "../parts/action_button"
import { bytes } from "../parts/text"
import { Mark } from "../states/mark"
import { describeLag, isAlone, markOf } from "./present"
import "./members.css"

/** The servers with their role, what they lack, and their load. */
export function Members({ cluster }: { cluster: Cluster }) {
  return (
    <ul className="members">
      {cluster.members.map((member) => (
        <MemberRow key={member.id} member={member} cluster={cluster} />
      ))}
    </ul>
  )
}

function MemberRow({ member, cluster }: { member: Member; cluster: Cluster }) {
  const { name, role, state, cpu, memory, complaint } = member
  // What a silent server has reported is no longer true.
  const answers = state !== "silent"
  const canLead = role === "voter" && state === "follows" && cluster.leader !== null
  return (
    <li className="members-row">
      <div className="members-name">
        <Mark state={markOf(member, cluster.conditions)} silent />
        <h3>
          <span className="cut-text" title={name}>
            {name}
          </span>
          {name === cluster.leader && !isAlone(cluster) && (
            <span className="members-leader">Leader</span>
          )}
        </h3>
        {!isAlone(cluster) && (
          <p className="quiet">
            {role}, {state}
          </p>
        )}
      </div>
      <div className="members-lag">
        {!isAlone(cluster) && <p>{describeLag(member)}</p>}
        {complaint && <p className="quiet">{complaint}</p>}
      </div>
      <p className="quiet members-load">
        {answers && cpu !== null && <span>{cpu} % CPU</span>}
        {answers && memory !== null && <span>{bytes(memory)} free</span>}
      </p>
      <p className="number">{member.address}</p>
      <div className="buttons members-buttons">
        {canLead && (
          <ActionButton
            needs={["admin"]}
            label="Make leader"
            name={name}
            plain
            path={address(["cluster", "members", name, "transfer"])}
          />
        )}
      </div>
    </li>
  )
}
