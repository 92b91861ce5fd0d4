/** Rejected commands with their reasons. Rejections of one client for the same reason are grouped. */
import { html, nothing, type TemplateResult } from 'lit-html'
import { verdicts } from '@cipherlog/format'
import { clientName } from '../shell/client-name.ts'
import { countOfText, timeText } from '../shell/text.ts'
import type { ClusterWatch } from '../watch/cluster-watch.ts'
import type { ShownBundle, ShownCommand } from '../watch/log-ends.ts'
import { verdictTexts } from '@cipherlog/format/verdict-texts'
import { shownName } from '@cipherlog/registry'

interface RejectedCommand extends ShownCommand {
  /** `origin#leaf.command`. */
  readonly position: string
  readonly client: string
  readonly logTime: number
}

export function rejectedView({ ends, proof }: Pick<ClusterWatch, 'ends' | 'proof'>): TemplateResult {
  const { rejecting, leaves, problem } = ends
  if (problem !== undefined) return html`<p><strong class="critical">Not verified:</strong> ${problem}</p>`
  const commands = rejecting.flatMap(rejectedIn)
  const looked = `the newest ${countOfText(leaves, 'record')}`
  if (commands.length === 0) return html`<p>${leaves === 0 ? 'Loading …' : `None in ${looked}.`}</p>`
  return html`<p class="about">From ${looked}, verified in this browser. A rejected command has no effect.</p>
    <ul class="rejected">
      ${alike(commands).map((group) => {
        const { verdict, client, logTime, namespace, operation } = group[0]!
        const [why, what] = verdictTexts(verdict)
        return html`<li>
          <strong>${why}</strong>
          <p>${what}</p>
          <p class="about">
            ${operation} in ${shownName(namespace)}, by
            <span title=${client}>${clientName(proof?.proven?.registry, client)}</span>, ${timeText(logTime)}
            ${group.length === 1 ? nothing : html`and ${countOfText(group.length - 1, 'time')} before`}
          </p>
          <details>
            <summary>Positions</summary>
            ${group.map(({ position }) => html`<code>${position}</code> `)}
          </details>
        </li>`
      })}
    </ul>`
}

/** Newest first: the last command of a bundle is its newest. */
const rejectedIn = ({ position, client, logTime, commands }: ShownBundle): RejectedCommand[] =>
  commands
    .flatMap((command, i) =>
      command.verdict === verdicts.applied ? [] : [{ ...command, position: `${position}.${i}`, client, logTime }],
    )
    .toReversed()

/** Groups are ordered by their newest command. */
function alike(commands: readonly RejectedCommand[]): RejectedCommand[][] {
  const groups = Map.groupBy(commands, ({ verdict, client, namespace, operation }) =>
    JSON.stringify([verdict, client, namespace, operation]),
  )
  return [...groups.values()]
}
