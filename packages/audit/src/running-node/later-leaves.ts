/**
 * A running node zeroes a body once a checkpoint covers its erasure, its replacement or its abort. That checkpoint may be newer than
 * the audited one. So the heads of the newer trails are audited too, and their leaves may explain the zeros.
 *
 * Invariant, as for a backup: a zero is a loss only if a checkpoint that was taken after reading it does not explain it. The second
 * audit reads no body, so further erasures cannot disturb it. Its trails must extend the audited ones.
 */
import { CipherlogError, unlessThrown, utf8ToString } from '@cipherlog/core'
import type { TrustPolicy } from '@cipherlog/format'
import { checkpointIn, noteBytesMax } from '@cipherlog/merkle/verify'
import type { ErasedBodies } from '../erased-bodies.ts'
import { Remarks, type AuditReport } from '../report.ts'
import { TrailReader } from '../trail-reader.ts'
import type { TrailSource } from '../trail-source.ts'

const attemptsMax = 3
/** Honest nodes cause these problems too, if their logs move between two listings. */
const passingProblems = new Set(['ERR_AUDIT_SOURCE', 'ERR_AUDIT_MISSING', 'ERR_AUDIT_ROLLED_BACK'])

export interface LaterAudit {
  readonly report: AuditReport
  readonly erased: ErasedBodies
  readonly hasGroups: boolean
  /** Trails that may hold erasures were not read. */
  readonly lacksTrails: boolean
}

interface Options {
  readonly root: TrailSource
  readonly groups: readonly TrailSource[]
  readonly hasGroups: boolean
  readonly trustPolicy: TrustPolicy
  readonly auditHeads: (
    root: TrailSource,
    groups: readonly TrailSource[],
    trustPolicy: TrustPolicy,
  ) => Promise<LaterAudit>
}

/**
 * Gives `erased` the reasons that newer checkpoints have for its unexplained bodies.
 * @throws CipherlogError `ERR_NOT_PUBLISHED` if the newer trails allow no verdict, and the audit has found no other problem.
 */
export async function explainByLaterLeaves(erased: ErasedBodies, remarks: Remarks, options: Options): Promise<void> {
  const sources = [...options.groups, options.root]
  if (sources.every((source) => source.reopen === undefined)) return
  const position = erased.markUnexplained(options.hasGroups)
  if (position === undefined) return
  let obstacle = ''
  for (let attempt = 0; attempt < attemptsMax; attempt++) {
    const trails: TrailSource[] = []
    try {
      // Groups build on the root log, so it is listed last.
      for (const source of sources) trails.push(await pin((await source.reopen?.()) ?? source))
    } catch (error) {
      if (!(error instanceof CipherlogError) || error.code !== 'ERR_AUDIT_SOURCE') throw error
      obstacle = error.message
      continue
    }
    if (!(await Promise.all(trails.map((trail) => mayHaveGrown(trail, erased)))).includes(true)) return
    const auditUnder = (policy: TrustPolicy) => options.auditHeads(trails.at(-1)!, trails.slice(0, -1), policy)
    const later = await auditUnder(options.trustPolicy)
    const { valid, problems, findings } = later.report
    if (valid) {
      erased.takeReasons(later.erased, later.hasGroups)
      if (explainsAll(later)) return
      if (later.lacksTrails) {
        obstacle = 'A group has begun meanwhile, whose trail was not given.'
        break
      }
      // Nodes do not wait for outside witnesses. A reason that those have not signed only postpones the verdict.
      if (!findings.some(({ code }) => code === 'not witnessed yet')) return
      if (!explainsAll(await auditUnder({ ...options.trustPolicy, witnessesRequired: 0 }))) return
      obstacle = 'The outside witnesses have not signed those leaves yet.'
      break
    }
    if (problems.some(({ code }) => !passingProblems.has(code))) {
      for (const { code, where, message } of problems) remarks.problem(code, `newer trail, ${where}`, message)
      return
    }
    obstacle = `${problems[0]!.where}: ${problems[0]!.message}`
  }
  if (remarks.problemCount > 0) return
  throw new CipherlogError(
    'ERR_NOT_PUBLISHED',
    `The audit has no verdict. Bodies such as ${position} are zeros, and the newer leaves that may have erased them could not be checked. Try again, and audit a backup if this persists. ${obstacle}`,
    { details: { position } },
  )
}

const explainsAll = ({ report, erased, hasGroups }: LaterAudit): boolean =>
  report.valid && erased.unexplained(hasGroups).next().done === true

/** Lists a trail now, so that the checkpoints of all logs are from about the same moment. */
async function pin(source: TrailSource): Promise<TrailSource> {
  const files = await source.list({ runs: true })
  return {
    list: () => Promise.resolve(files),
    read: (path, start, length) => source.read(path, start, length),
    ...(source.sizeOf && { sizeOf: (path) => source.sizeOf!(path) }),
  }
}

/** The size is only a claim. It decides whether a second audit runs, which verifies it. */
async function mayHaveGrown(trail: TrailSource, { audited }: ErasedBodies): Promise<boolean> {
  const reader = await TrailReader.open(trail, new Remarks())
  const note = await reader.whole('checkpoint', noteBytesMax)
  const claim = note && unlessThrown(CipherlogError, () => checkpointIn(utf8ToString(note)))
  return claim === undefined || claim.size > (audited.get(claim.origin)?.treeSize ?? 0)
}
