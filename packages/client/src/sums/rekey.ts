/**
 * Moves sums to the active key version (docs/reference/protocol.md "Rekey"). Replicas check a proof for amounts, and
 * two signatures for vectors (rekey-vectors.ts).
 *
 * An interrupted run continues where it stopped, because only sums under older keys are considered. A shift could
 * reveal the key to somebody who chose the sum, so only sums that are proven against a cosigned checkpoint are moved.
 */
import { encode, equalBytes, fromHex, PolicyError, toHex } from '@cipherlog/core'
import { sealHeaderBytes } from '@cipherlog/crypto/evaluate/bfv'
import { rekeyElgamal } from '@cipherlog/crypto/seal'
import { suiteNames, suites, type NamespaceDefinition, type StoredSlice } from '@cipherlog/format'
import { movedSums, movedSumsMax, type KeySwitches } from '@cipherlog/format/rekey'
import { isNearlyFull, shownName } from '@cipherlog/registry'
import type { OptionKinds } from '@cipherlog/value/arguments'
import { secretOfVersion } from '../keys/key-shares.ts'
import { contextOf, startHead, withBodies } from '../keys/seal-command.ts'
import { withDeadline, callOptionKinds, type Deadline, type CallOptions } from '../model/deadline.ts'
import { RejectedError } from '../model/errors.ts'
import type { LogView } from '../trust/log-view.ts'
import { activeVersion, requireRulesForWrites, type MachineName } from '../trust/namespaces.ts'
import type { ProvenView } from '../trust/registry-view.ts'
import type { Done } from '../write/done.ts'
import type { SealContext } from '../write/seal-context.ts'
import type { SealedCommand } from '../write/session.ts'
import { listCells } from './cell-listing.ts'
import { readCell } from './cell-proof.ts'
import type { CellsContext } from './counter.ts'
import { makeKeySwitches, openKeySwitches, sealMovedVectors } from './rekey-vectors.ts'

export interface RekeyProgress {
  readonly moved: number
  /** The number of slices that were under older keys when the call began. */
  readonly total: number
}

export interface RekeyOptions extends CallOptions {
  /** For vectors: the result of another reader's {@link Cipherlog.makeKeySwitches}. */
  readonly keySwitches?: Uint8Array | undefined
  /** For vectors: leaves the slices that would make the active one nearly full. By default they move, with a warning. */
  readonly keepRoom?: boolean | undefined
  readonly onProgress?: (progress: RekeyProgress) => void
}

export const rekeyOptionKinds: OptionKinds<RekeyOptions> = {
  ...callOptionKinds,
  keySwitches: ['Uint8Array'],
  keepRoom: ['boolean'],
  onProgress: ['function'],
}

/** The result of {@link Cipherlog.rekey}. */
export interface Rekeyed {
  /** The active key version. */
  readonly keyEpoch: number
  /** The number of slices that were moved to it. */
  readonly moved: number
  /**
   * Slices that are still under older versions. If they received contributions meanwhile, another run moves them. A
   * vector also stays if moving it would exceed `maxCount` (with `keepRoom`: 90% of it), or if a writer
   * has corrupted it.
   */
  readonly left: readonly LeftSlice[]
}

export interface LeftSlice {
  readonly namespace: string
  /** Name of the sum; its stored key in hex if no name can be read. */
  readonly cell: string
  readonly keyEpoch: number
  /** True if it stays so that the cell has room for contributions. Only `keepRoom` causes that. */
  readonly isFull?: true
}

/** The maximum number of attempts for slices that keep receiving contributions. */
const roundsMax = 3
/** Cells that are read at the same time. */
const readsTogether = 32

interface FoundCell {
  readonly namespace: NamespaceDefinition
  readonly key: Uint8Array
  /** Undefined if no name can be read. */
  readonly name: string | undefined
}

/** A slice under an older key. */
interface OldSlice {
  readonly cell: FoundCell
  readonly log: LogView
  readonly slice: StoredSlice
  /** The contributions that its cell has under the active key. */
  readonly activeCount: number
}

/** {@link Cipherlog.rekey} describes it. */
export function rekey(context: CellsContext, keyset: Uint8Array, options: RekeyOptions): Promise<Rekeyed> {
  return withDeadline(context.writer.clock, options, async (deadline) => {
    const { view, keyring } = context
    const { registry } = await sumsOf(context, keyset)
    const { keyEpoch } = activeVersion(view.current, keyset)
    const isAmount = registry.keyset(keyset)!.suite === suites.elgamalBjj
    if (!isAmount && options.keySwitches === undefined) {
      const served = registry.namespaces().find((each) => equalBytes(each.keyset, keyset))
      const name = served === undefined ? toHex(keyset) : shownName(served.name, registry)
      throw new PolicyError(
        'ERR_POLICY_REKEY',
        `Vectors and statistics are moved by two readers. Let another one run \`cipherlog keys rekey ${name} --out FILE\`, and pass that file to --with, or as keySwitches.`,
      )
    }
    const switches = isAmount ? [] : openKeySwitches(options.keySwitches!, keyring, registry, keyset).switches
    const canMove = ({ slice }: OldSlice): boolean =>
      isAmount || (switches.some(({ from }) => from === slice.keyEpoch) && isUsable(slice.sum))
    const seal = (batch: readonly OldSlice[], sealContext: SealContext): Promise<SealedCommand> => {
      const keySwitch = switches.find(({ from }) => from === batch[0]!.slice.keyEpoch)
      return keySwitch === undefined
        ? sealAmounts(context, batch, sealContext)
        : sealVectors(context, batch, keySwitch, sealContext)
    }
    const fullAmong = (slices: readonly OldSlice[]) =>
      fillingSlices(options.keepRoom === true ? slices.filter(canMove) : [])
    let old = await oldSlices(context, await cellsOf(context, keyset), keyEpoch)
    const total = old.length
    const filling = [...fillingSlices(old.filter(canMove))]
    let moved = 0
    for (let round = 0; round < roundsMax && old.length > 0; round++) {
      const full = fullAmong(old)
      const moving = old.filter((each) => canMove(each) && !full.has(each))
      if (moving.length === 0) break
      const last = new Map<LogView, Done>()
      let sent = 0
      for (const batch of batchesOf(moving)) {
        deadline?.signal.throwIfAborted()
        const done = await move(context, batch, seal, deadline)
        if (done !== undefined) last.set(batch[0]!.log, done)
        sent += batch.length
        options.onProgress?.({ moved: Math.min(moved + sent, total), total })
      }
      // The cells are then read as of a later batch record of their log.
      for (const done of last.values()) await done.receipt({ published: true })
      const left = await oldSlices(context, [...new Set(old.map(({ cell }) => cell))], keyEpoch)
      const there = new Set(left.map(nameOf))
      moved += old.filter((each) => !there.has(nameOf(each))).length
      old = left
    }
    const [full, stayed] = [fullAmong(old), new Set(old.map(nameOf))]
    const filled = filling.find((each) => !stayed.has(nameOf(each)))
    if (filled !== undefined) {
      const message = `The rekey has made a cell of ${filled.cell.namespace.name} full or nearly full, so its key is due. Rotate it before writers fail, with \`cipherlog keys rotate-due\`. keepRoom or --keep-room leaves such slices under their old version.`
      context.writer.safeguards.warn({ code: 'slice-filled', message, cause: `${message} ${keyEpoch}` })
    }
    return {
      keyEpoch,
      moved,
      left: old.map((each) => ({ ...described(each), ...(full.has(each) && { isFull: true }) })),
    }
  })
}

/** The slices whose move would make the active one nearly full, and so undo the rotation that gave their cell room. */
function fillingSlices(slices: readonly OldSlice[]): Set<OldSlice> {
  const counts = new Map<FoundCell, number>()
  const filling = new Set<OldSlice>()
  for (const each of slices) {
    const count = (counts.get(each.cell) ?? each.activeCount) + each.slice.count
    if (isNearlyFull(each.cell.namespace, count)) filling.add(each)
    else counts.set(each.cell, count)
  }
  return filling
}

/** The newest registry. Throws unless it allows moving the sums of the keyset. */
async function sumsOf({ view }: CellsContext, keyset: Uint8Array): Promise<ProvenView> {
  await requireRulesForWrites(view, 'rekeys')
  const proven = await view.refresh()
  const suite = proven.registry.keyset(keyset)?.suite
  if (suite !== undefined && (suite === suites.elgamalBjj || suite === suites.bfv4096)) return proven
  const what = suite === undefined ? 'is not there' : `is of suite ${suiteNames[suite]}`
  const why = suite === suites.bfv8192 ? ' Moving vectors takes two readers, and this suite allows only one.' : ''
  throw new PolicyError(
    'ERR_POLICY_KEYSET',
    `The keyset ${toHex(keyset)} ${what}; only sums of elgamal-bjj and bfv-4096 can be moved to another key.${why}`,
  )
}

/** {@link Cipherlog.makeKeySwitches} describes it. */
export async function makeSwitches(context: CellsContext, keyset: Uint8Array): Promise<Uint8Array> {
  const { registry } = await sumsOf(context, keyset)
  if (registry.keyset(keyset)!.suite === suites.elgamalBjj) {
    throw new PolicyError('ERR_POLICY_KEYSET', 'Amounts need no second reader: move them without a file.')
  }
  const { keyEpoch } = activeVersion(context.view.current, keyset)
  const old = await oldSlices(context, await cellsOf(context, keyset), keyEpoch)
  const epochs = [...new Set(old.map(({ slice }) => slice.keyEpoch))]
  return makeKeySwitches(context.keyring, registry, keyset, epochs)
}

/** Writers can create a transparent sum, which hides nothing and which no key opens. */
function isUsable(sum: Uint8Array): boolean {
  return sum.subarray(sum.length - (sum.length - sealHeaderBytes) / 2).some((byte) => byte !== 0)
}

/** {@link Cipherlog.sumsUnder} describes it. */
export async function sumsUnder(context: CellsContext, keyset: Uint8Array, keyEpoch: number): Promise<LeftSlice[]> {
  await context.view.refresh()
  const slices = await oldSlices(context, await cellsOf(context, keyset), keyEpoch + 1)
  return slices.filter(({ slice }) => slice.keyEpoch === keyEpoch).map(described)
}

function nameOf({ cell: { namespace, key }, slice }: OldSlice): string {
  return `${namespace.name} ${toHex(key)} ${slice.keyEpoch}`
}

function described({ cell: { namespace, name, key }, slice }: OldSlice): LeftSlice {
  return { namespace: namespace.name, cell: name ?? toHex(key), keyEpoch: slice.keyEpoch }
}

/** Every cell of the keyset's namespaces. A quorum is asked, because the key of a cell that is left out may be destroyed. */
async function cellsOf(context: CellsContext, keyset: Uint8Array): Promise<FoundCell[]> {
  const cells: FoundCell[] = []
  for (const namespace of context.view.current.registry.namespaces()) {
    if (!equalBytes(namespace.keyset, keyset) || namespace.application !== undefined) continue
    const target = { namespace: namespace.name, machine: namespace.machine as MachineName }
    for await (const { name, unnamed, cursor } of listCells({ ...context, isByQuorum: true }, target, {}, {})) {
      cells.push({ namespace, key: fromHex(cursor), name: unnamed === true ? undefined : name })
    }
  }
  return cells
}

/** The slices of these cells whose keys are older than `keyEpoch`, each proven. */
async function oldSlices(context: CellsContext, cells: readonly FoundCell[], keyEpoch: number): Promise<OldSlice[]> {
  const found: OldSlice[] = []
  for (let at = 0; at < cells.length; at += readsTogether) {
    const some = cells.slice(at, at + readsTogether)
    const states = await Promise.all(
      some.map(({ namespace, key }) => readCell(context, { namespace: namespace.name, key }, 'quorum')),
    )
    for (const [i, state] of states.entries()) {
      const slices = state?.cell.slices.filter((slice) => slice.keyEpoch < keyEpoch) ?? []
      const activeCount = state?.cell.slices.find((slice) => slice.keyEpoch === keyEpoch)?.count ?? 0
      found.push(...slices.map((slice) => ({ cell: some[i]!, log: state!.log, slice, activeCount })))
    }
  }
  return found
}

/** The slices of a command have one log, one namespace and one key version. */
function batchesOf(slices: readonly OldSlice[]): OldSlice[][] {
  const batches: OldSlice[][] = []
  const open = new Map<string, OldSlice[]>()
  for (const each of slices) {
    const { cell, log, slice } = each
    const name = `${cell.namespace.name} ${slice.keyEpoch} ${log.trusted.origin}`
    let batch = open.get(name)
    if (batch === undefined || batch.length >= movedSumsMax) {
      batch = []
      batches.push(batch)
      open.set(name, batch)
    }
    batch.push(each)
  }
  return batches
}

/** Returns undefined if every slice has received contributions since it was read. */
async function move(
  context: CellsContext,
  slices: readonly OldSlice[],
  seal: (slices: readonly OldSlice[], sealContext: SealContext) => Promise<SealedCommand>,
  deadline: Deadline | undefined,
): Promise<Done | undefined> {
  const { namespace, key } = slices[0]!.cell
  const place = { namespace: namespace.name, machine: namespace.machine as MachineName, op: 'rekey', key }
  try {
    return await context.writer.write({ place, seal: (sealContext) => seal(slices, sealContext) }, { deadline })
  } catch (error) {
    if (error instanceof RejectedError && error.code === 'ERR_REJECTED_CHANGED') return undefined
    throw error
  }
}

/** The cell's name, sealed for the readers of the active key. */
function renamed({ names }: CellsContext, { key, name }: FoundCell, sealContext: SealContext) {
  return name === undefined ? undefined : names.sealed(sealContext, key, name)
}

async function sealVectors(
  context: CellsContext,
  slices: readonly OldSlice[],
  keySwitch: KeySwitches['switches'][number],
  sealContext: SealContext,
): Promise<SealedCommand> {
  const moved = []
  for (const { cell, slice } of slices) {
    moved.push({ key: cell.key, sum: slice.sum, name: await renamed(context, cell, sealContext) })
  }
  return sealMovedVectors(context, moved, keySwitch, sealContext)
}

async function sealAmounts(
  context: CellsContext,
  slices: readonly OldSlice[],
  sealContext: SealContext,
): Promise<SealedCommand> {
  const { keyring, random } = context
  const { identity, proven, namespace, active } = sealContext
  const { registry } = proven
  const from = slices[0]!.slice.keyEpoch
  const head = startHead({ namespace, op: 'rekey', keyEpoch: active.keyEpoch, random, key: slices[0]!.cell.key })
  const secrets = []
  for (const epoch of [from, active.keyEpoch]) {
    secrets.push(await secretOfVersion(keyring, registry, namespace.keyset, epoch))
  }
  const { shifts, proof } = rekeyElgamal({
    from: secrets[0]!,
    to: secrets[1]!,
    sums: slices.map(({ slice }) => slice.sum),
    context: contextOf(registry.cluster, identity.client, head),
    random,
  })
  const sums = []
  for (const [i, { cell }] of slices.entries()) {
    const [c1, shift] = [shifts.slice(128 * i, 128 * i + 64), shifts.slice(128 * i + 64, 128 * i + 128)]
    const name = await renamed(context, cell, sealContext)
    sums.push({ key: cell.key, c1, shift, ...(name === undefined ? {} : { name }) })
  }
  return withBodies(head, { ciphertext: encode(movedSums, { from, sums }), proof })
}
