/** A transport on which one replica alters what it serves. It is the first one that is asked for something that it would alter. */
import type { EnvelopeBytes, FoundValues, ListedCells, ListedEnvelopes, ListedValues } from '@cipherlog/api'
import type { Dial } from '@cipherlog/client'
import { CipherlogError, DecodeError } from '@cipherlog/core'
import { interceptedDial } from '../intercept.ts'
import { changedWraps, type WrapChange } from './writer.ts'

/** For each call of a connection: makes the answer of the replica from the true one. */
type Lie = Readonly<Record<string, (answer: never) => unknown>>

function aboutWraps(how: WrapChange): Lie {
  const envelope = (answer: EnvelopeBytes) => ({ ...answer, wraps: changedWraps(answer.wraps, how) })
  return {
    envelope,
    envelopesById: (answers: EnvelopeBytes[]) => answers.map(envelope),
    envelopes: (page: ListedEnvelopes) => ({ ...page, envelopes: page.envelopes.map(envelope) }),
  }
}

const refusing = (error: () => Error): Lie => ({ envelope: () => Promise.reject(error()), envelopesById: () => [] })

export const lies = {
  'flips a bit of wraps': aboutWraps('flipped'),
  'addresses wraps to nobody': aboutWraps('unaddressed'),
  'calls envelopes erased': refusing(() => new CipherlogError('ERR_ERASED', 'A lie.')),
  'sends malformed envelopes': refusing(() => new DecodeError('ERR_DECODE_TYPE', 'A lie.')),
  'blames the writer': refusing(() => new CipherlogError('ERR_OPEN_FAILED', 'A lie.')),
  'omits what is stored': {
    values: (found: FoundValues) => ({ ...found, values: found.values.map(() => undefined) }),
    list: (page: ListedValues) => ({ ...page, values: [], next: undefined }),
    envelopes: () => ({ envelopes: [], next: undefined }),
    cells: (page: ListedCells) => ({ ...page, cells: [], more: false }),
    cell: () => undefined,
  },
} satisfies Record<string, Lie>
export type LieName = keyof typeof lies

/** The honest replicas answer this much later, so that the faulty one is part of each quorum. */
const honestMs = 30

export function lyingDial(lie: Lie): Dial {
  let faulty: string | undefined
  return interceptedDial(({ address, method }, send) => {
    if (!Object.hasOwn(lie, method)) return send()
    if (address === (faulty ??= address)) return (send() as Promise<never>).then(lie[method])
    return new Promise((resolve) => setTimeout(resolve, honestMs)).then(() => send())
  })
}
