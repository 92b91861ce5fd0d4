/** A restore gives the numbers of lost events to new ones. An exporter that signs a lost event in such a place is refused offline. */
import { join } from 'node:path'
import type { Cipherlog } from '@cipherlog/client'
import { matchExportedEvents } from '@cipherlog/verify'
import { decode, encode, fromBase64, toBase64, toHex } from '@cipherlog/core'
import { groupReceipt, receipt } from '@cipherlog/format'
import { decodeReceipt } from '@cipherlog/registry'
import { expect, onTestFinished, test } from 'vitest'
import { eventually } from '../../../packages/testkit/src/eventually.ts'
import { startProcesses } from '../../integration/processes.ts'
import { stopRunning } from '../../../packages/cluster/src/processes/pid-file.ts'
import { command, open } from '../../conformance/verifier/live-cluster.ts'
import { resigned } from '../../support/forged-export.ts'

const kindOf = (line: string): string => /^\{"(\w+)"/.exec(line)![1]!
const receiptIn = (line: string): Uint8Array => fromBase64(Object.values<string>(JSON.parse(line))[0]!)
const isOfLeaves = (line: string): boolean => ['tree', 'writer', 'leaf', 'position'].includes(kindOf(line))
const linesOf = (lines: readonly string[], ...kinds: string[]) => lines.filter((line) => kinds.includes(kindOf(line)))

/** No signature covers the policy chain of a receipt, so an exporter can give an old receipt the newest one. */
function withChainOf(newer: readonly string[], line: string): string {
  if (!['tree', 'end'].includes(kindOf(line))) return line
  const [bytes, { policyChain }] = [receiptIn(line), decodeReceipt(receiptIn(linesOf(newer, 'end')[0]!))]
  const codec = (bytes[2] === 2 ? groupReceipt : receipt) as typeof receipt
  return `{"${kindOf(line)}":"${toBase64(encode(codec, { ...decode(codec, bytes), policyChain }))}"}\n`
}

test.each(['one log', 'a cluster with groups', 'one group'])(
  'the restore of %s',
  { timeout: 240_000 },
  async (what) => {
    const nodes = what === 'one group' ? 3 : 1
    const cluster = await startProcesses({ nodes })
    const backup = join(cluster.directory, '..', 'backup')
    const cipherlog = (line: string) => command(cluster, line)
    const stop = () => cluster.stopNodes().then(() => cipherlog('down'))
    onTestFinished(() => stop().then(() => cluster.close()))
    async function withLog<T>(work: (log: Cipherlog) => Promise<T>): Promise<T> {
      await using log = await open(cluster)
      return await work(log)
    }
    const exportAfter = (value: string) =>
      withLog(async (log) => {
        await log.log('activity', { partition: 'acme' }).append(value)
        return Array.fromAsync(log.log('activity', { partition: 'acme' }).exportWithProof({ selfContained: true }))
      })
    const lastGroup = () =>
      withLog(async (log) => toHex((await log.view.logs.servingGroups()).find(({ to }) => to === undefined)!.group))

    await cipherlog('namespaces create activity --machine log')
    if (what !== 'one log') await cipherlog('cluster groups on --members-min 1 --yes')
    for (const node of what === 'one group' ? [1, 2] : [])
      await eventually(async () => cipherlog(`cluster groups move ${await lastGroup()} --from ${node}`))
    await exportAfter('kept')
    await cipherlog(`backup ${backup}`)
    const lost = await exportAfter('lost')
    if (what === 'one group') {
      const group = await lastGroup()
      await stopRunning(cluster.nodes[2]!)
      await eventually(() => cipherlog(`cluster groups restore ${group} --backup ${backup} --to 1 --yes`))
    } else {
      await stop()
      await cipherlog(`restore ${backup} --yes --nodes 1`)
      await cipherlog('up --detach')
    }
    const real = await eventually(() => exportAfter('real'))

    const { identity, trustPolicy } = cluster.log
    async function valuesIn(lines: readonly string[]): Promise<unknown[]> {
      const values: unknown[] = []
      const file = resigned(lines, identity!, trustPolicy.cluster)
      await matchExportedEvents(file, { trustPolicy, onEvent: ({ value }) => values.push(value) })
      return values
    }
    expect([await valuesIn(lost), await valuesIn(real)]).toEqual([
      ['kept', 'lost'],
      ['kept', 'real'],
    ])
    // The customer has kept the receipt of the lost event, whose number the restored log has given to another.
    const { position, time } = JSON.parse(linesOf(lost, 'position').at(-1)!)
    const knownEvent = { leaf: position.replace(/\.\d+$/, ''), logTime: Date.parse(time) }
    await matchExportedEvents(lost, { trustPolicy, knownEvent })
    await expect(matchExportedEvents(real, { trustPolicy, knownEvent })).rejects.toThrow('which your own file proves')

    const lastRecord = (lines: readonly string[]) => lines.findLastIndex((line) => kindOf(line) === 'position') + 1
    const [events, rest] = [lost.slice(1, lastRecord(lost)).filter(isOfLeaves), real.slice(lastRecord(real))]
    const newTrees = linesOf(real.slice(0, lastRecord(real)), 'tree')
    const ofEdge = rest.slice(0, rest.findIndex((line) => kindOf(line) === 'after') + 1)
    const [end, last] = [linesOf(real, 'end'), real.at(-1)!]
    for (const forged of [
      // With the trees that show where the old log has ended, without them, and with the old log as a serving one.
      [...events, ...newTrees, ...rest],
      [...events, newTrees.at(-1)!, ...ofEdge, ...end, last],
      [...events, newTrees.at(-1)!, ...ofEdge, ...linesOf(lost, 'end'), ...end, last],
    ]) {
      for (const lines of [forged, forged.map((line) => withChainOf(real, line))]) {
        await expect(valuesIn([real[0]!, ...lines])).rejects.toThrow(
          /contradicts an earlier one|restore (?:has|may have) removed|has the keys of an earlier one/,
        )
      }
    }
  },
)
