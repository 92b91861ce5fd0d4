/**
 * A trustee opens a poll (docs/reference/protocol.md "Polls").
 *
 * Invariant: a decryption share leaves this process only for sums that it has added up itself from proven ballots, that a
 * quorum has cosigned as final, and that the saved keyring names as the only tally of the poll. Shares of two tallies that
 * differ by one ballot would show that vote.
 */
import { CipherlogError, encode, equalBytes, PolicyError, VerificationError } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import { proveShares } from '@cipherlog/crypto/seal'
import { publicKeyOf } from '@cipherlog/crypto/signature'
import type { NamespaceDefinition } from '@cipherlog/format'
import { pollOpening, pollTally, type PollTally } from '@cipherlog/format/poll'
import { keyVersionDigest, pollKeyOf } from '@cipherlog/registry'
import type { Keyring } from '../keys/keyring.ts'
import { contextOf, startHead, withBodies } from '../keys/seal-command.ts'
import type { Deadline } from '../model/deadline.ts'
import { keyMissing } from '../model/errors.ts'
import { retryTransient } from '../transport/read-retries.ts'
import type { Done } from '../write/done.ts'
import type { SealContext } from '../write/seal-context.ts'
import type { PollContext, PollOpened } from './poll.ts'
import { onEachReplica, readPoll, type ReadPoll } from './replay.ts'

interface Trustee {
  /** Its index among the members of the keyset. */
  readonly trustee: number
  readonly secret: Uint8Array
}

/** As `Poll.open`. */
export async function openPoll(
  context: PollContext,
  poll: string,
  deadline: Deadline | undefined,
  onProgress: ((ballots: number) => void) | undefined,
): Promise<PollOpened> {
  const { writer, replicas, clock } = context
  const { namespace } = await writer.contexts.of(openingOf(poll), deadline)
  const own = await trusteeOf(context, namespace)
  const { closesAt } = namespace.poll!
  // Log time alone would let a majority of replicas close the poll early.
  if (clock.now() < closesAt) {
    const message = `The poll ${namespace.name} runs until ${new Date(closesAt).toISOString()}; open it after that.`
    throw new PolicyError('ERR_POLL_RUNNING', message, { details: { closesAt } })
  }
  const signal = deadline?.signal
  // The log rejects the tally of a replica that has left out a ballot.
  const { tally, openings } = await onEachReplica(context, namespace.name, ['ERR_REJECTED_CHANGED'], async () => {
    const read = await retryTransient(replicas, { signal }, () => readPoll(context, namespace, { signal, onProgress }))
    if (!read.openings.has(own.trustee)) await confirm(context, deadline, namespace, read)
    return read
  })
  const { position } = openings.get(own.trustee) ?? (await giveShares(context, poll, deadline, own, tally))
  const { threshold } = pollKeyOf(context.view.current.registry, namespace)
  const sharesMissing = Math.max(0, threshold - new Set([...openings.keys(), own.trustee]).size)
  return { position, ballots: tally.ballots, sharesMissing }
}

async function trusteeOf({ view, writer: { keyring } }: PollContext, namespace: NamespaceDefinition): Promise<Trustee> {
  const { registry } = view.current
  const { version, members } = registry.keyset(namespace.keyset)!.current
  // Another process may have made the key since this one opened the keyring.
  await keyring.reload()
  const digest = keyVersionDigest(version)
  const share = keyring.of('trusteeShare', registry.cluster).find((each) => equalBytes(each.version, digest))
  const readers = keyring.of('reader', registry.cluster).map(({ signingKey }) => publicKeyOf(signingKey))
  const trustee = members.findIndex(({ signingKey }) => readers.some((reader) => equalBytes(reader, signingKey)))
  if (share === undefined || trustee === -1) throw keyMissing(`the share of a trustee of the poll ${namespace.name}`)
  return { trustee, secret: share.secret }
}

/** Has a quorum cosign that the poll has closed with this tally. The command holds no secret. */
async function confirm(
  { writer }: PollContext,
  deadline: Deadline | undefined,
  namespace: NamespaceDefinition,
  { tally }: ReadPoll,
): Promise<void> {
  const { ballotsMin, closesAt } = namespace.poll!
  checkOnlyTally(writer.keyring, writer.cluster, namespace.name, tally)
  const encodedArgs = encode(pollOpening, { tally })
  const done = await writer.write({ place: openingOf(namespace.name), encodedArgs }, { deadline })
  // Shares cannot be taken back, so the close must be in the files that backups copy.
  const { leafRecord } = await done.receipt({ signal: deadline?.signal, published: true })
  if (tally.ballots < ballotsMin || leafRecord.logTime < closesAt) {
    throw new VerificationError(
      'ERR_VERIFY_POLL',
      `The log confirms at ${done.position} a close that the rules of the poll ${namespace.name} forbid; nothing was opened. Audit the log.`,
    )
  }
}

async function giveShares(
  { writer }: PollContext,
  poll: string,
  deadline: Deadline | undefined,
  { trustee, secret }: Trustee,
  tally: PollTally,
): Promise<Done> {
  const { keyring, cluster, random } = writer
  await keyring.exclusively('rotate', async () => {
    await keyring.reload()
    keyring.add({ type: 'openedPoll', cluster, poll, tally: checkOnlyTally(keyring, cluster, poll, tally) })
    await keyring.save()
  })
  const args = encode(pollOpening, { tally, trustee })
  const seal = ({ identity, namespace, active: { keyEpoch }, proven }: SealContext) => {
    const head = startHead({ namespace, op: 'open', keyEpoch, random, args })
    const publicShare = pollKeyOf(proven.registry, namespace).publicShare(trustee)
    const statement = { publicShare, context: contextOf(cluster, identity.client, head), sums: tally.sums }
    const { shares, proof } = proveShares(statement, secret, random)
    return withBodies(head, { ciphertext: shares, proof })
  }
  return writer.write({ place: openingOf(poll), seal }, { deadline })
}

const openingOf = (poll: string) => ({ namespace: poll, machine: 'poll', op: 'open' }) as const

/** @returns the digest of the tally. @throws CipherlogError `ERR_POLL_OPENED` if the keyring has opened another one. */
function checkOnlyTally(keyring: Keyring, cluster: Uint8Array, poll: string, tally: PollTally): Uint8Array {
  const digest = sha256(encode(pollTally, tally))
  const opened = keyring.of('openedPoll', cluster).find((each) => each.poll === poll)
  if (opened === undefined || equalBytes(opened.tally, digest)) return digest
  throw new CipherlogError(
    'ERR_POLL_OPENED',
    `This trustee has opened the poll ${poll} with other ballots, before a restore or in a fork of the log. A second result would show single votes, so nothing was opened; hold a new poll under another name.`,
    { details: { poll } },
  )
}
