/** Runs the product and the example verifier on the same input. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import * as product from '@cipherlog/verify'
import { CipherlogError } from '@cipherlog/core'
import { expect, onTestFinished } from 'vitest'
import { verifyDisclosure } from '../../../examples/verifier/disclosure.ts'
import { matchEvents } from '../../../examples/verifier/evidence.ts'
import { verifyExport } from '../../../examples/verifier/export.ts'
import { Refusal } from '../../../examples/verifier/primitives.ts'
import { verifyReceipt } from '../../../examples/verifier/receipt.ts'
import { Trails } from '../../../examples/verifier/trail.ts'
import { toJson, type Value } from '../../../examples/verifier/value.ts'
import { auditExport } from '../../../packages/auditor/src/index.ts'
import {
  bytesOf,
  exportInputOf,
  type ExportVector,
  type ExportVectors,
  type ProofVector,
  writeExport,
} from './vectors.ts'

function refusalOf(error: unknown): string {
  if (error instanceof Refusal) return error.step
  if (error instanceof CipherlogError) return error.code
  throw error
}

/** The result, or the step or the code of a refusal. Any other error is a fault of the verifier. */
export function attempt<T extends object>(verify: () => T): T | string {
  try {
    return verify()
  } catch (error) {
    return refusalOf(error)
  }
}

/** The product has plain arrays where the example has Buffers. */
export function withBuffers(value: unknown): Value {
  if (value instanceof Uint8Array) return Buffer.from(value)
  if (Array.isArray(value)) return value.map(withBuffers)
  if (typeof value !== 'object' || value === null || value instanceof Date) return value as Value
  return Object.fromEntries(Object.entries(value).map(([name, item]) => [name, withBuffers(item)]))
}

type Input = Pick<ProofVector<Buffer>, 'kind' | 'file' | 'trustPolicy' | 'options' | 'demands'>

export const optionsOf = ({
  options,
  demands: { writerKey, policyChain } = {},
}: Pick<Input, 'options' | 'demands'>) => ({
  ...options,
  writerKey: writerKey === undefined ? undefined : bytesOf(writerKey),
  policyChain: policyChain === undefined ? undefined : bytesOf(policyChain),
})

export const byExample = ({ kind, file, trustPolicy, ...given }: Input) =>
  attempt(() => {
    if (kind === 'receipt') {
      const { chain: _, ...facts } = verifyReceipt(file, bytesOf(trustPolicy))
      return facts
    }
    const { value, partitionId, ...facts } = verifyDisclosure(file, bytesOf(trustPolicy), optionsOf(given))
    return { ...facts, partitionId: partitionId?.toString('hex'), value: value === undefined ? value : toJson(value) }
  })

export const byProduct = ({ kind, file, trustPolicy: encoded, ...given }: Input) =>
  attempt(() => {
    const trustPolicy = product.decodeTrustPolicy(bytesOf(encoded))
    if (kind === 'receipt') {
      const { position, leafRecord, checkpoint } = product.verifyReceipt({
        receipt: file,
        trustPolicy,
        requireApplied: false,
      })
      return { position, leaf: withBuffers(leafRecord), rescued: checkpoint.rescued === true }
    }
    const { checkpoint, value, ...facts } = product.verifyDisclosure({
      disclosure: file,
      trustPolicy,
      ...optionsOf(given),
      requireSignature: optionsOf(given).requireSignature ?? false,
    })
    return {
      ...(withBuffers(facts) as object),
      value: value === undefined ? value : toJson(withBuffers(value)),
      rescued: checkpoint.rescued === true,
    }
  })

export function folderWith(file: ExportVectors, vector: ExportVector): string {
  const folder = mkdtempSync(join(tmpdir(), 'cipherlog-verifier-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  writeExport(folder, file, vector)
  return folder
}

export async function expectOfflineOutcome(file: ExportVectors, vector: ExportVector): Promise<void> {
  const [{ text, policy, options }, { refused, line, result }] = [exportInputOf(file, vector), vector.offline!]
  const { acceptUnreadable: _, ...demands } = options
  const outcomeOf = async (verify: () => unknown) => {
    try {
      return await verify()
    } catch (error) {
      return { refusal: refusalOf(error), line: /\bline (\d+)/i.exec((error as Error).message)?.[1] }
    }
  }
  const outcomes = [
    await outcomeOf(() => matchEvents(text, policy, demands)),
    await outcomeOf(() =>
      product.matchExportedEvents(text, { ...demands, trustPolicy: product.decodeTrustPolicy(policy) }),
    ),
  ]
  expect(outcomes).toMatchObject(
    refused?.map((refusal) => ({ refusal, ...(line && { line: String(line) }) })) ?? [result, result],
  )
}

export async function expectExportOutcome(file: ExportVectors, vector: ExportVector): Promise<void> {
  const { name, refused, result } = vector
  const [folder, { text, policy, directory, options }] = [folderWith(file, vector), exportInputOf(file, vector)]
  const trustPolicy = product.decodeTrustPolicy(policy)
  const outcomes = [
    attempt(() => verifyExport(text, new Trails(folder, policy), { ...options, directory })),
    await auditExport(join(folder, 'export'), join(folder, 'trail'), { ...options, trustPolicy }).catch(refusalOf),
  ]
  expect(outcomes, name).toMatchObject([refused?.[0] ?? result, refused?.[1] ?? result])
}
