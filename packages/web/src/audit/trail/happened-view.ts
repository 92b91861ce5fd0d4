/** Who did what on an audited log, or to the events of an export. Labels and reasons only ever become text nodes. */
import { html, nothing, type TemplateResult } from 'lit-html'
import type { TimelineEntry } from '@cipherlog/audit'
import { entriesShownMax } from '@cipherlog/audit/timeline-entries'
import { countText } from '../../shell/text.ts'
import { momentText } from '../moment.ts'

/** The newest entries are open, and the others are a press away. */
const openMax = 8

export function happenedView(
  timeline: readonly Pick<TimelineEntry, 'kind' | 'logTime' | 'says'>[],
): TemplateResult | typeof nothing {
  if (timeline.length === 0) return nothing
  const shown = timeline.slice(-entriesShownMax).toReversed()
  const list = (entries: typeof timeline): TemplateResult =>
    html`<ul class="happened">
      ${entries.map(
        ({ kind, logTime, says }) =>
          html`<li class=${kind === 'key event' ? nothing : 'notable'}>
            <time>${momentText(logTime)}</time> <bdi>${says}</bdi>
          </li>`,
      )}
    </ul>`
  // A revocation, an erasure or a restore must not hide behind routine entries.
  const open = Math.max(openMax, shown.findLastIndex(({ kind }) => kind !== 'key event') + 1)
  return html`<section aria-labelledby="happened-title">
    <h2 id="happened-title">What happened</h2>
    ${list(shown.slice(0, open))}
    ${
      shown.length <= open
        ? nothing
        : html`<details>
            <summary>${countText(shown.length - open)} earlier</summary>
            ${list(shown.slice(open))}
          </details>`
    }
    ${
      timeline.length === shown.length
        ? nothing
        : html`<p class="about">
            These are the newest ${shown.length} of ${countText(timeline.length)} entries. The JSON report has all.
          </p>`
    }
  </section>`
}
