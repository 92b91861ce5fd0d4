/**
 * The report of an audit as one file. It is a web page that needs no network and no script, and holds the same facts as JSON for
 * programs, with the report of `cipherlog audit verify --json` in it.
 *
 * A later audit takes the file as an earlier checkpoint: the trail must then extend it.
 */
import type { TimelineEntry } from '@cipherlog/audit'
import { entriesShownMax } from '@cipherlog/audit/timeline-entries'
import { reportScriptStart } from '@cipherlog/verify/evidence/report-file'
import type { AuditContext, Conclusion, PlainProblem } from './conclusion.ts'
import type { AuditEnd } from './thread-api.ts'
import { countText } from '../shell/text.ts'
import { momentText } from './moment.ts'

const format = 'cipherlog-audit-report'

export interface SavedReport {
  readonly format: typeof format
  readonly version: 1
  /** ISO 8601, by the clock of the browser. */
  readonly madeAt: string
  readonly trail: string
  readonly trustedBy: AuditContext['trustedBy']
  /** The hash of the trusted genesis, in hex. */
  readonly cluster: string
  readonly headline: string
  readonly says: string
  readonly problems: Conclusion['problems']
  readonly notChecked: readonly string[]
  readonly remarks: readonly string[]
  readonly seconds: number
  /** The signed note that was audited. */
  readonly checkpoint: string | undefined
  /** As `cipherlog audit verify --json` prints it; undefined if the audit did not finish. */
  readonly report: AuditEnd['report']
}

export function savedReport(
  end: AuditEnd,
  conclusion: Conclusion,
  context: AuditContext & { readonly cluster: string; readonly now: number },
): SavedReport {
  const { headline, says, problems, notChecked, remarks } = conclusion
  return {
    format,
    version: 1,
    madeAt: new Date(context.now).toISOString(),
    trail: context.trail,
    trustedBy: context.trustedBy,
    cluster: context.cluster,
    headline,
    says,
    problems,
    notChecked,
    remarks,
    seconds: Math.round(end.ms) / 1000,
    checkpoint: end.checkpoint,
    report: end.report,
  }
}

/** The whole file. */
export function reportPage(saved: SavedReport, tone: Conclusion['tone']): string {
  const { headline, says, problems, notChecked, remarks, report, checkpoint } = saved
  const timeline = report?.timeline ?? []
  const facts: (readonly [string, string | undefined])[] = [
    ['Trail', saved.trail],
    ['Log', report?.origin],
    ['Cluster', saved.cluster],
    ['Leaves', report && countText(report.treeSize)],
    ['Root', report?.rootHash],
    ['Signed by a quorum', report?.cosignedAt === undefined ? undefined : momentText(report.cosignedAt * 1000)],
    ['Audited', `${momentText(Date.parse(saved.madeAt))}, in ${saved.seconds.toFixed(1)} seconds`],
    ['Proofs checked', report && countText(report.proofsChecked)],
    ['Records by verdict', report && countsOf(report.verdicts)],
    ['Leaves by kind', report && countsOf(report.leaves)],
    ...(report?.groups ?? []).map(
      ({ group, treeSize, verdicts }) =>
        [`Group ${group}`, `${countText(treeSize)} leaves; records by verdict: ${countsOf(verdicts)}`] as const,
    ),
  ]
  const timelineTitle = `What happened${timeline.length > entriesShownMax ? `: the newest ${entriesShownMax} of ${countText(timeline.length)} entries` : ''}`
  return markup`<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width">
<title>Audit of ${saved.trail}: ${headline}</title>
<style>${raw(style)}</style>
</head>
<body>
<main class="${tone}">
<h1>${headline}</h1>
<p>${says}</p>
${section('Problems', problems, problemItem)}
${section(timelineTitle, timeline.slice(-entriesShownMax), entryItem)}
${section('What was not checked', notChecked, (line) => line)}
<h2>What was audited</h2>
<dl>${facts.map(([name, value]) => (value === undefined ? '' : markup`<div><dt>${name}</dt><dd>${value}</dd></div>`))}</dl>
${section('Remarks', remarks, (line) => line)}
${checkpoint === undefined ? '' : markup`<h2>The signed checkpoint</h2><p>Keep this file. Add it to the next audit to detect a rewritten history.</p><pre>${checkpoint}</pre>`}
</main>
${raw(reportScriptStart)}${raw(JSON.stringify(saved).replaceAll('<', '\\u003c'))}</script>
</body>
</html>
`.text
}

const countsOf = (counts: Readonly<Record<string, number>>): string =>
  Object.entries(counts)
    .map(([name, count]) => `${name} ${countText(count)}`)
    .join(', ') || 'none'

/** A list with its heading; nothing if it is empty. */
function section<T>(title: string, items: readonly T[], show: (item: T) => Part): Part {
  if (items.length === 0) return ''
  return markup`<h2>${title}</h2><ul>${items.map((item) => markup`<li>${show(item)}</li>`)}</ul>`
}

const problemItem = ({ says, where, detail, code }: PlainProblem): Markup =>
  markup`<strong>${says}</strong> <code>${where}</code><br>${detail} <small>${code}</small>`

const entryItem = ({ position, logTime, says }: TimelineEntry): Markup =>
  markup`<time>${momentText(logTime)}</time> ${says} <small>leaf ${position.slice(position.lastIndexOf('#') + 1)}</small>`

/** Text that is HTML already. */
interface Markup {
  readonly text: string
}

type Part = string | number | Markup | readonly (Markup | string)[]

/** HTML in which every value is escaped, because it may come from a hostile trail. */
function markup(strings: TemplateStringsArray, ...parts: readonly Part[]): Markup {
  const toText = (part: Part): string => {
    if (typeof part === 'object') return 'text' in part ? part.text : part.map(toText).join('')
    return String(part).replaceAll(/[&<>"]/g, (character) => `&#${character.charCodeAt(0)};`)
  }
  return { text: strings.reduce((text, string, i) => text + toText(parts[i - 1]!) + string) }
}

const raw = (text: string): Markup => ({ text })

const style = `:root{color-scheme:light dark;--ink:#16202b;--paper:#fff;--soft:#5a6673;--line:#d9dfe5;--good:#0b7a4b;--bad:#b3261e;--open:#8a5a00}
@media (prefers-color-scheme:dark){:root{--ink:#e6ebf0;--paper:#11161c;--soft:#9aa7b4;--line:#2b3540;--good:#4cc38a;--bad:#ff8b7e;--open:#e3b341}}
body{margin:0;background:var(--paper);color:var(--ink);font:16px/1.5 system-ui,sans-serif}
main{max-width:48rem;margin:auto;padding:2rem 1rem 4rem}
h1{margin:0;font-size:1.75rem;line-height:1.2}main.good h1{color:var(--good)}main.bad h1{color:var(--bad)}main.open h1{color:var(--open)}
h2{margin:2rem 0 .5rem;font-size:1.1rem}ul{margin:0;padding-left:1.2rem}li{margin:.35rem 0}
dl{margin:0}dl div{display:grid;grid-template-columns:11rem 1fr;gap:1rem;padding:.35rem 0;border-top:1px solid var(--line)}dt,small,time{color:var(--soft)}
dd{margin:0;overflow-wrap:anywhere}pre{padding:1rem;border:1px solid var(--line);overflow:auto;font-size:.8rem}
@media (max-width:36rem){dl div{grid-template-columns:1fr;gap:0}}`
