/** The program of new-process.ts. It prints the CPU time of connecting, and the figures of its uniform gets. */
import type * as client from '@cipherlog/client'
import { closedLoop } from '../closed-loop.ts'
import { ownCpuSeconds } from '../cpu.ts'
import { below, checkRecord, largeNote, nameOf, recordOf, type MixedRecord } from './records.ts'

export interface Job {
  /** The file of the SDK's main entry. */
  readonly sdk: string
  readonly directory: string
  readonly passphrase: string
  readonly gets?:
    | {
        readonly namespace: string
        readonly endpoints: readonly string[]
        readonly records: number
        readonly callers: number
        readonly ms: number
      }
    | undefined
}

const { sdk, directory, passphrase, gets } = JSON.parse(process.argv[2]!) as Job
const { Cipherlog, inMemory } = (await import(sdk)) as typeof client
const before = ownCpuSeconds()
const log = await Cipherlog.open(directory, {
  passphrase,
  memory: inMemory(),
  ...(gets && { endpoints: gets.endpoints }),
})
const connectMs = (ownCpuSeconds() - before) * 1000
const kv = gets && log.kv<MixedRecord>(gets.namespace)
const figures =
  kv &&
  (await closedLoop({ callers: gets.callers, ms: gets.ms, callsMax: Infinity }, async () => {
    const name = nameOf(below(gets.records))
    checkRecord(recordOf(name, largeNote), (await kv.get(name))?.value)
  }))
console.log(JSON.stringify({ connectMs, gets: figures }))
await log.close()
