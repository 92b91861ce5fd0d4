/**
 * Lists the key envelopes of a log for rewraps, and before a key version is destroyed. Nothing signs that list. A replica that
 * left out an envelope, or showed other wraps, could have a needed key destroyed, so a quorum is asked.
 */
import type { EnvelopesQuery, ListedEnvelope } from '@cipherlog/api'
import { decode, equalBytes, VerificationError } from '@cipherlog/core'
import { commandsPerBundleMax, keyEnvelope, wraps as wrapsCodec } from '@cipherlog/format'
import { envelopeIdOf } from '../keys/envelope-fetcher.ts'
import type { OpenLog } from '../trust/logs.ts'
import { quorumPage } from './quorum-page.ts'

/** One member's answer. */
export interface EnvelopeCopy extends ListedEnvelope {
  /** The id of the envelope. */
  readonly key: Uint8Array
  /** The oldest key version that it has a wrap for. */
  readonly oldestEpoch: number
}

/** The copy with the oldest key version. It has `offered` only if all members agree on that. */
export interface StoredEnvelope extends EnvelopeCopy {
  readonly copies: readonly EnvelopeCopy[]
}

export async function* envelopePages(log: OpenLog, namespace: string): AsyncGenerator<readonly StoredEnvelope[]> {
  const { keyset } = log.view.current.registry.namespace(namespace)!
  for (let after: Uint8Array | undefined = new Uint8Array(0); after !== undefined;) {
    // A rewrap and its confirmation go into one bundle.
    const query: EnvelopesQuery = { namespace, after, max: commandsPerBundleMax / 2, linearizable: true }
    const { items, more } = await quorumPage(log, query, async (connection) => {
      const { envelopes, next } = await connection.envelopes(query)
      return { items: envelopes.map((each) => copyOf(each, keyset)), more: next !== undefined }
    })
    yield items.map(({ answers }) => merged(answers))
    after = more ? items.at(-1)!.key : undefined
  }
}

/** @throws DecodeError, VerificationError, so that the member does not count. */
function copyOf(listed: ListedEnvelope, keyset: Uint8Array): EnvelopeCopy {
  // A rewrap would encrypt the content key of another keyset for the readers of this one.
  if (!equalBytes(decode(keyEnvelope, listed.fixed, 1024).keyset, keyset))
    throw new VerificationError(
      'ERR_VERIFY_ENVELOPE',
      'The replica lists an envelope of another keyset; ask another one.',
    )
  const epochs = decode(wrapsCodec, listed.wraps).map(({ wrapEpoch }) => wrapEpoch)
  return { ...listed, key: envelopeIdOf(listed.fixed), oldestEpoch: Math.min(...epochs) }
}

function merged(answers: readonly (EnvelopeCopy | undefined)[]): StoredEnvelope {
  const copies = answers.filter((copy) => copy !== undefined).sort((a, b) => a.oldestEpoch - b.oldestEpoch)
  const { offered, ...oldest } = copies[0]!
  const agrees = (copy: EnvelopeCopy | undefined) =>
    (['id', 'wraps', 'madeBy'] as const).every(
      (part) => copy?.offered && equalBytes(copy.offered[part], offered![part]),
    )
  return { ...oldest, offered: offered && answers.every(agrees) ? offered : undefined, copies }
}
