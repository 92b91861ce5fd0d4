/** Describes the result of an audit in plain words: first the problems, then what was not checked. */
import type { AuditRemark, AuditReport, FindingCode } from '@cipherlog/audit'
import { decodeTrustPolicy } from '@cipherlog/registry'
import type { AuditEnd } from './thread-api.ts'
import { countOfText, countText } from '../shell/text.ts'
import { momentText } from './moment.ts'
import { gapOf, gapWords } from './trail/gaps.ts'
import { unknownCluster } from './trust-in.ts'

/** Where the trust policy of an audit came from. */
export type TrustedBy = 'user' | 'first-visit' | 'trail'

export interface AuditContext {
  /** Address or folder, as the person named it. */
  readonly trail: string
  readonly trustedBy: TrustedBy
  readonly filesOnly: boolean
  /** Checkpoints from before that the trail had to extend. */
  readonly earlier: number
}

export interface PlainProblem {
  /** One sentence. */
  readonly says: string
  /** The file or leaf. */
  readonly where: string
  /** A leaf of the audited log that can be shown; undefined for files and other logs. */
  readonly leaf: number | undefined
  readonly detail: string
  readonly code: string
}

export interface Conclusion {
  readonly tone: 'good' | 'bad' | 'open'
  readonly headline: string
  /** A sentence or two. */
  readonly says: string
  readonly problems: readonly PlainProblem[]
  readonly notChecked: readonly string[]
  /** Findings that verifiers ignore, or that are normal in a live trail. */
  readonly remarks: readonly string[]
}

/** By error code without `ERR_`, or the beginning of it. The first match wins. */
const problemsInWords: readonly (readonly [code: string, says: string])[] = [
  ['AUDIT_FORK', 'History was rewritten: there are two versions of this log.'],
  ['VERIFY_SPLIT_VIEW', 'History was rewritten: there are two versions of this log.'],
  ['AUDIT_ROLLED_BACK', 'This trail ends before a point that was verified earlier.'],
  ['AUDIT_MISSING', 'A file is missing.'],
  ['AUDIT_SOURCE', 'A file could not be read, or it changed meanwhile.'],
  ['AUDIT_LIMIT', 'A file is larger than it can be.'],
  ['AUDIT_LEAF', 'A record or its hash was changed after replicas had signed it.'],
  ['AUDIT_TILE', 'Hashes of the tree were changed.'],
  ['AUDIT_ROOT', 'These are not the records that replicas have signed.'],
  ['AUDIT_PACK', 'A file was changed or truncated.'],
  ['AUDIT_DIGEST', 'Data that a writer had signed was changed.'],
  ['AUDIT_BODY', 'The ciphertext of a record was changed or is missing.'],
  ['AUDIT_CHECKPOINT', 'The checkpoint is not at the end of a batch.'],
  ['AUDIT_POLICY_CHAIN', 'The trail and its list of replicas contradict each other.'],
  ['AUDIT_GENESIS', 'This is not the cluster that you trust.'],
  ['POLICY_GENESIS', 'This is not the cluster that you trust.'],
  ['POLICY_QUORUM', 'Too few replicas have signed this checkpoint.'],
  ['POLICY_WITNESSES', 'The witnesses that your trust policy requires have not signed this checkpoint.'],
  ['POLICY_', 'The checkpoint does not satisfy your trust policy.'],
  ['VERIFY_', 'A signature is invalid.'],
  ['DECODE_', 'A file is damaged.'],
  ['SIGNATURE', 'A record is not signed by the writer that it names.'],
  ['AUDIT_TRANSACTION', 'A group and the root log disagree on whether a transaction was committed.'],
  ['AUDIT_REPLAY', 'Replaying the log gives a different result from the recorded one.'],
  ['more remarks', 'There are more problems than fit here.'],
]

const notCheckedInWords: Readonly<Partial<Record<FindingCode, (count: number) => string>>> = {
  erased: () => 'Contents that were erased. Their signatures and verdicts were checked.',
  'bodies not available': () =>
    'Verdicts and sums: this trail has no ciphertexts, so they rest on the signatures of the replicas.',
  'not replayed': () => 'Verdicts and sums: they were not replayed, so they rest on the signatures of the replicas.',
  'beyond the checkpoint': () => 'The newest records, which replicas have not signed yet.',
  'not witnessed yet': () => 'The newest records, which outside witnesses have not signed yet.',
  'quarantine not covered yet': (count) =>
    `${countOfText(count, 'entry', 'entries')} in quarantine: the checkpoint does not cover the operators' order.`,
  'group ended before quarantine': (count) =>
    `${countOfText(count, 'entry', 'entries')} in quarantine: the group ended before it could record the operators' order.`,
  'older generation not at hand': () => 'The log from before a restore: its trail was not provided.',
  'group not at hand': (count) => `${countOfText(count, 'group')} of the cluster, whose trails were not provided.`,
  'transaction not whole': (count) =>
    `${countOfText(count, 'part')} of committed transactions, missing or doubled. The report names each.`,
  'transactions not checked': () => 'The newest transactions, which not all trails reach yet.',
  'unknown file': (count) => `${countOfText(count, 'file')} outside the trail.`,
}

const never = [
  'The plaintext of the records: an audit has no decryption keys.',
  'Whether this is the newest state. The host of the files could be serving an older one.',
]

export function conclude(end: AuditEnd, context: AuditContext): Conclusion {
  const { report, stoppedAt, failure, remarks } = end
  const found = remarks.filter(({ kind }) => kind === 'problem')
  const findings = report?.findings ?? remarks.filter(({ kind }) => kind === 'finding')
  const problems = (report?.problems ?? found).map(plainProblem)
  const counted = countOf(findings)
  const common = {
    problems,
    notChecked: [
      ...(stoppedAt === undefined ? [] : [whatIsLeft(stoppedAt)]),
      ...(context.trustedBy === 'trail'
        ? [
            'Whether this is the cluster that you mean: without a trust policy, the cluster is taken from the trail itself.',
          ]
        : []),
      ...new Set([...counted].flatMap(([code, count]) => notCheckedInWords[code as FindingCode]?.(count) ?? [])),
      ...(context.earlier === 0 ? [notCompared] : []),
      ...never,
    ],
    remarks: findings
      .filter(({ code }) => notCheckedInWords[code as FindingCode] === undefined)
      .map(({ where, message }) => `${where}: ${message}`),
  }
  if (report !== undefined && problems.length > 0 && problems.every(gapOf)) {
    const says =
      'Nothing is wrong with what could be checked. The host of a log decides what it withholds, so the verdict stays open until you accept each gap.'
    return { tone: 'open', headline: 'This log could not be fully checked', says, ...common }
  }
  if (problems.length > 0) {
    const says = `The audit found ${countOfText(problems.length, 'problem')}.`
    return { tone: 'bad', headline: 'Do not trust this trail', says, ...common }
  }
  if (failure !== undefined) {
    return { tone: 'open', headline: 'The audit could not finish', says: failure.message, ...common }
  }
  if (report === undefined) {
    return {
      tone: 'open',
      headline: 'You stopped the audit',
      says: 'No problems were found up to that point.',
      ...common,
    }
  }
  const valid = validConclusion(report)
  if (context.trustedBy !== 'trail') return { ...valid, ...common }
  const says = `${valid.says} ${unknownCluster(decodeTrustPolicy(end.policy))}`
  return { tone: 'open', headline: 'This log is unchanged, but its cluster is unknown', says, ...common }
}

function validConclusion(report: AuditReport): Pick<Conclusion, 'tone' | 'headline' | 'says'> {
  const logs = [report, ...(report.groups ?? [])]
  const sum = (counts: readonly Readonly<Record<string, number>>[]): number =>
    counts.flatMap((each) => Object.values(each)).reduce((total, count) => total + count, 0)
  const [commands, leaves] = [sum(logs.map(({ verdicts }) => verdicts)), sum(logs.map((log) => log.leaves))]
  const what = commands === 0 ? countOfText(leaves, 'leaf', 'leaves') : countOfText(commands, 'command')
  const verb = (commands || leaves) === 1 ? 'is' : 'are'
  const signed =
    report.cosignedAt === undefined ? '' : `, as signed by the replicas on ${momentText(report.cosignedAt * 1000)}`
  if (report.lostValues !== undefined) {
    const says = `${what} ${verb} unchanged${signed}, but you have accepted the loss of ${countOfText(report.lostValues.length, 'value')}.`
    return { tone: 'good', headline: 'This log is unchanged, apart from the accepted losses', says }
  }
  if (report.complete) {
    const says = `${what} ${verb} unchanged${signed}. Every verdict and sum was recomputed.`
    return { tone: 'good', headline: 'This log is unchanged, and follows its rules', says }
  }
  const says = `${what} ${verb} unchanged${signed}. Not everything could be recomputed.`
  return { tone: 'good', headline: 'This log is unchanged, as far as you had it checked', says }
}

export function plainProblem({ code, where, message }: AuditRemark): PlainProblem {
  const says = problemsInWords.find(([beginning]) => code.replace(/^ERR_/, '').startsWith(beginning))?.[1]
  const gap = gapOf({ code, where })
  const leaf = /^leaf (\d+)$/.exec(where)?.[1]
  return {
    says: (gap && gapWords[gap].says) ?? says ?? "The log's rules do not allow this record here.",
    where,
    leaf: leaf === undefined ? undefined : Number(leaf),
    detail: message,
    code,
  }
}

const notCompared =
  'Whether history was rewritten since an earlier audit: save this report and add it to the next audit.'

function whatIsLeft({ step, done, total, log }: NonNullable<AuditEnd['stoppedAt']>): string {
  const where = log === undefined ? '' : ` of ${log}`
  return step === 'files'
    ? `Everything from leaf ${countText(done)} of ${countText(total)}${where} on, and all verdicts and sums.`
    : `Verdicts and sums from leaf ${countText(done)} of ${countText(total)}${where} on.`
}

function countOf(remarks: readonly AuditRemark[]): Map<string, number> {
  const counts = new Map<string, number>()
  for (const { code } of remarks) counts.set(code, (counts.get(code) ?? 0) + 1)
  return counts
}
