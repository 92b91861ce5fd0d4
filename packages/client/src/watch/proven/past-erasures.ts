/** Finds the commands that have erased something since a time. It reads only proven heads, so a replica can neither hide nor invent one. */
import { erasuresOf, verifyLeaf, type LeafErasures } from '@cipherlog/format'
import { logTimeOf } from '../../trust/stored-command.ts'
import { contextsFor, type LogContext } from '../log-entry.ts'
import type { Reading } from '../reading.ts'
import { untilPresent } from './past-heads.ts'
import { provenLeaves } from './proven-leaves.ts'

/** The erasures of one bundle. */
export interface PastErasures extends LeafErasures {
  readonly position: { readonly origin: string; readonly leaf: number }
  readonly logTime: number
  readonly client: Uint8Array
}

/** @param since - a log time in milliseconds. */
export async function erasuresSince(whole: LogContext, since: number): Promise<PastErasures[]> {
  const found: PastErasures[] = []
  const isOwn = (name: string): boolean => whole.view.current.registry.namespace(name)?.application !== undefined
  const reading: Reading<never> = {
    namespace: undefined,
    filters: { namespace: undefined, bodies: { commands: [] } },
    contexts: () => contextsFor(whole, undefined),
    proven: (source) => provenLeaves(source, { wants: ({ heads }) => heads.some(({ op }) => op === 'erase') }),
    stepsOf({ view }, { generation, leaf, record: entry, signed }) {
      const verified = signed.length === 0 ? undefined : verifyLeaf({ entry, signed }, 'proven')
      if (verified?.bundle !== undefined) {
        const position = { origin: view.lineage.originOf(generation), leaf }
        const { client } = verified.bundle
        found.push({ ...erasuresOf(verified, isOwn), position, logTime: logTimeOf(entry), client })
      }
      return Promise.resolve([])
    },
  }
  await untilPresent(whole, reading, { since }, whole.replicas.closed).next()
  return found
}
