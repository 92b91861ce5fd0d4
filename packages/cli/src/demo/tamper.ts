/**
 * The tamper demonstration. The host of one node tries to change stored and returned data with everything that it has:
 * the files, its node's keys and its TLS key. Each attempt runs against the real auditor or the real SDK.
 *
 * Invariant: before each attack the same check passes on unchanged data, so the refusal is due to the attack.
 */
import { mkdtemp, readFile, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { auditTrail, type AuditReport } from '@cipherlog/audit'
import { trailDirectory } from '@cipherlog/audit/node'
import { CipherlogError, plainBytes } from '@cipherlog/core'
import type { NodeKeys, TrustPolicy } from '@cipherlog/format'
import { createLazyVerifier } from '@cipherlog/proof/worker'
import { openPolicyChain } from '@cipherlog/registry'
import { editStoredByte } from './edit-stored-byte.ts'
import { startHostileNode } from './hostile-node.ts'
import { signOwnCheckpoint } from './own-checkpoint.ts'
import { reorderCommands, writeTrail } from './reorder-commands.ts'
import { copyTrail, readCheckpoint, readLeaves } from './trail-copy.ts'

export interface TamperDemoOptions {
  /**
   * The published trail of the host's node. It is copied and never changed, and must hold at least two command bundles.
   */
  readonly trailDirectory: string
  readonly trustPolicy: TrustPolicy
  /** `https://host:port` of the host's running node. */
  readonly endpoint: string
  /** The node's own keys, which its host has. */
  readonly nodeKeys: NodeKeys
  /** Seals and writes a value with the SDK, connected to this one endpoint and without a memory. */
  readonly write: (endpoint: string) => Promise<unknown>
}

export interface AttackResult {
  readonly attack: 'edit a stored byte' | 'reorder two commands' | 'sign the forgery' | 'swap a reader key'
  /** Exact description of the attack. */
  readonly did: string
  /** False if the attack went unnoticed. */
  readonly refused: boolean
  readonly noticedBy: 'auditor' | 'writer'
  /** Stable error code; undefined if the attack went unnoticed. */
  readonly code: string | undefined
  readonly message: string
}

/**
 * Runs the attacks one after the other and yields their results.
 * @throws CipherlogError `ERR_DEMO_BASELINE` if unchanged data is refused, `ERR_DEMO_LEAVES` if the trail holds too few
 *   leaves; errors of `write` that no attack has caused.
 */
export async function* runTamperDemo(options: TamperDemoOptions): AsyncGenerator<AttackResult, void> {
  const work = await mkdtemp(join(tmpdir(), 'cipherlog-tamper-'))
  try {
    yield* attackTrail(options, work)
    yield await swapReaderKey(options)
  } finally {
    await rm(work, { recursive: true, force: true })
  }
}

async function* attackTrail(options: TamperDemoOptions, work: string): AsyncGenerator<AttackResult, void> {
  const verifier = createLazyVerifier({ threads: 1 })
  const audit = (directory: string): Promise<AuditReport> =>
    auditTrail(trailDirectory(directory), { trustPolicy: options.trustPolicy, verifier })
  try {
    const edited = join(work, 'edited')
    const size = await copyTrail(options.trailDirectory, edited)
    const untouched = await audit(edited)
    if (!untouched.valid) {
      throw new CipherlogError(
        'ERR_DEMO_BASELINE',
        `The unmodified trail does not verify: ${untouched.problems[0]?.message ?? 'no checkpoint'}`,
        { details: { problems: untouched.problems } },
      )
    }
    const leaves = await readLeaves(edited, size)
    const note = await readCheckpoint(edited)
    const policyChain = plainBytes(await readFile(join(edited, 'policy-chain')))

    const byte = await editStoredByte(edited, size)
    yield auditResult('edit a stored byte', `flips a bit of ${byte}`, await audit(edited))

    const reordered = reorderCommands(leaves)
    const swap = `swaps leaves ${reordered.first} and ${reordered.second} and rewrites records, packs, batch roots and tiles`
    const forged = join(work, 'reordered')
    await writeTrail(forged, reordered.leaves, { checkpoint: () => note, policyChain })
    yield auditResult('reorder two commands', swap, await audit(forged))

    // A host that is a quorum by itself can sign anything. Only outside witnesses and earlier checkpoints help then.
    if (quorumOf(policyChain, options.trustPolicy, size) > 1) {
      const signed = (rootHash: Uint8Array): string =>
        signOwnCheckpoint(note, rootHash, options.nodeKeys, Math.floor(Date.now() / 1000))
      await writeTrail(forged, reordered.leaves, { checkpoint: signed, policyChain })
      const did = 'signs the root of the reordered trail with the keys of its own node'
      yield auditResult('sign the forgery', did, await audit(forged))
    }
  } finally {
    await verifier.close()
  }
}

async function swapReaderKey({ endpoint, nodeKeys, write }: TamperDemoOptions): Promise<AttackResult> {
  const hostile = await startHostileNode(endpoint, nodeKeys)
  try {
    await write(hostile.url)
    hostile.lies = true
    const attack = 'swap a reader key'
    const did = 'puts its own key into the key event of a keyset and hands that out over its own TLS key'
    const noticedBy = 'writer'
    try {
      await write(hostile.url)
    } catch (error) {
      if (!(error instanceof CipherlogError) || hostile.substituted === 0) throw error
      return { attack, did, refused: true, noticedBy, code: error.code, message: error.message }
    }
    if (hostile.substituted === 0) {
      const message =
        'No keyset of the cluster has a reader key; create one: `cipherlog keys create --suite hpke-xwing`.'
      throw new CipherlogError('ERR_DEMO_LEAVES', message)
    }
    return { attack, did, refused: false, noticedBy, code: undefined, message: 'The writer sealed to the wrong key.' }
  } finally {
    await hostile.close()
  }
}

function auditResult(attack: AttackResult['attack'], did: string, report: AuditReport): AttackResult {
  const problem = report.problems[0]
  return problem === undefined
    ? { attack, did, refused: false, noticedBy: 'auditor', code: undefined, message: 'The audit found nothing.' }
    : { attack, did, refused: true, noticedBy: 'auditor', code: problem.code, message: problem.message }
}

function quorumOf(policyChain: Uint8Array, trustPolicy: TrustPolicy, size: number): number {
  return Math.min(
    ...openPolicyChain(policyChain, trustPolicy)
      .setsFor(size)
      .map(({ quorum }) => quorum),
  )
}
