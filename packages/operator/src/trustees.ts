/**
 * Trustees make a key that nobody holds (docs/reference/protocol.md "Polls"). One text passes among them twice: first each
 * deals its part, and then each checks all parts and signs. A carrier of the text can stall the work, but learns no
 * secret and can change nothing unnoticed.
 *
 * Invariant: the keys of trustees come from the proven registry, never from the text. A share is in the saved keyring before
 * its trustee signs.
 */
import type { Cipherlog, Entry } from '@cipherlog/client'
import { keyMissing, noResult, requireRulesForWrites } from '@cipherlog/client/internal'
import { CipherlogError, RefusedError, encode, equalBytes, errorCode, toBase64, toHex, utf8 } from '@cipherlog/core'
import { checkElgamalPublicKey, sumOfPoints, verifyElgamalPop } from '@cipherlog/crypto/evaluate/elgamal'
import { labels, sha256 } from '@cipherlog/crypto/hash'
import { openFromSender, sealToReader } from '@cipherlog/crypto/seal'
import { publicKeyOf, signLabelled, verifyLabelled } from '@cipherlog/crypto/signature'
import { suites, type KeysetMember, type KeyVersion } from '@cipherlog/format'
import {
  dealingClaim,
  dealtShareInfo,
  trusteesFile,
  trusteesPlan,
  type Dealing,
  type TrusteesFile,
  type TrusteesPlan,
} from '@cipherlog/format/trustees'
import {
  dealerStatement,
  keyVersionDigest,
  problemOfThreshold,
  readySignature,
  saysReady,
  type ClientEntry,
  type KeyVersionClaim,
} from '@cipherlog/registry'
import { checkArgument, checkOptions } from '@cipherlog/value/arguments'
import { optionsOf } from './calls/definition-fields.ts'
import { decodeLine } from './invitation.ts'
import type { AppliedEvent, Operator } from './operator.ts'

const prefix = 'cipherlog-trustees:'

export interface TrusteesOptions {
  /** 2 to 16 clients that have reader keys, 16 bytes each. */
  readonly trustees: readonly Uint8Array[]
  /** The number of trustees who open a poll together. It must be more than half of them. */
  readonly threshold: number
  /** A public label of the keyset. */
  readonly label?: string | undefined
}

/** How far the trustees are. */
export interface TrusteesProgress {
  /** Pass this on to the next trustee, or to an operator once it is complete. It holds no secret. */
  readonly text: string
  /** The id that the keyset will have, 16 bytes. */
  readonly keyset: Uint8Array
  readonly threshold: number
  readonly trustees: readonly {
    readonly client: Uint8Array
    readonly label: string | undefined
    readonly hasDealt: boolean
    readonly hasSigned: boolean
  }[]
  /** Whether all have signed, so that {@link Operator.createTrusteesKeyset} accepts the text. */
  readonly isComplete: boolean
}

/** A file whose signatures are verified. */
interface OpenedFile extends TrusteesFile {
  readonly clients: readonly (ClientEntry & { readonly reader: KeysetMember })[]
}

/**
 * Begins a key for polls. It needs no key and sends nothing.
 * @throws RangeError if the threshold does not fit; CipherlogError `ERR_TRUSTEES` if a client cannot be a trustee.
 */
export async function beginTrusteesKey(log: Cipherlog, options: TrusteesOptions): Promise<TrusteesProgress> {
  checkOptions('beginTrusteesKey', options, optionsOf.beginTrusteesKey)
  const { trustees, threshold, label } = options
  checkArgument('the option trustees', trustees, 'Array')
  const problem = problemOfThreshold(threshold, trustees.length)
  if (problem !== undefined) throw new RangeError(problem)
  const plan = { cluster: log.cluster, keyset: log.random.bytes(16), threshold, trustees: [...trustees], label }
  return progressOf({ version: 1, plan, dealings: [], ready: [], clients: await clientsOf(log, plan) })
}

/**
 * Does all that the trustee of the log's keyring can do now. It deals its part if that is missing. Once all have dealt, it
 * checks every part, saves its share in the keyring, and signs. So each trustee calls it twice, except the last to deal.
 * @throws CipherlogError `ERR_TRUSTEES` if the text is damaged or a dealing is wrong, which the message names;
 *   `ERR_KEY_MISSING` if the keyring is not that of a trustee.
 */
export async function contributeToTrusteesKey(log: Cipherlog, text: string): Promise<TrusteesProgress> {
  const file = await openFile(log, text)
  const { clients, dealings, ready } = file
  for (const reader of log.keyring.of('reader', log.cluster)) {
    const own = clients.findIndex((client) => equalBytes(client.reader.signingKey, publicKeyOf(reader.signingKey)))
    if (own === -1) continue
    if (!dealings.some(([{ dealer }]) => dealer === own)) dealings.push(await deal(log, file, own, reader))
    if (dealings.length === clients.length && !ready.some(([trustee]) => trustee === own)) {
      ready.push([own, await checkAndSign(log, file, own, reader)])
    }
    return progressOf(file)
  }
  throw keyMissing(`the reader key of one of the trustees ${clients.map(nameOf).join(', ')}`)
}

/** As {@link Operator.createTrusteesKeyset}. */
export async function createTrusteesKeyset(
  operator: Operator,
  log: Cipherlog,
  text: string,
): Promise<{ readonly keyset: Uint8Array; readonly event: AppliedEvent }> {
  const file = await openFile(log, text)
  const { plan, clients, ready } = file
  const missing = clients.filter((_, i) => !ready.some(([trustee]) => trustee === i))
  if (missing.length > 0)
    throw invalid(`The key lacks the signature of ${missing.map(nameOf).join(', ')}; have them contribute.`)
  const { keyset, label } = plan
  const known = (await log.view.refresh()).registry.keyset(keyset)
  if (known?.current.activatedBy !== undefined) {
    const message = `This key is registered already, as keyset ${toHex(keyset)}, so nothing was changed. Use it with \`cipherlog polls create NAME --keyset ${toHex(keyset)}\`.`
    throw new RefusedError('ERR_REGISTRY_KEY_STATE', message, { details: { keyset } })
  }
  // An earlier call may have ended between the two events.
  if (known === undefined) {
    const [members, { version }] = [clients.map(({ reader }) => reader), claimOf(file)]
    const creation = { keyset, suite: suites.elgamalBjj, members, readyMin: members.length, version, label }
    await operator.submit({ type: 'createKeyset', ...creation }, { inGroups: false })
  }
  return {
    keyset,
    event: await operator.submit({ type: 'activateKeyVersion', keyset, keyEpoch: 1, ready, graceMs: 0 }),
  }
}

async function deal(
  { random }: Cipherlog,
  { plan, clients }: OpenedFile,
  dealer: number,
  { signingKey }: Entry<'reader'>,
): Promise<[Dealing, Uint8Array]> {
  const { dealKey } = await import('@cipherlog/client/zk-provers')
  const statement = dealerStatement(plan.cluster, plan.keyset, clients[dealer]!.reader)
  const dealt = dealKey({ threshold: plan.threshold, trustees: clients.length }, statement, random)
  const shares: Dealing['shares'] = []
  for (const [recipient, { reader }] of clients.entries()) {
    const info = infoOf(plan, dealer, recipient)
    shares.push(await sealToReader({ publicKey: reader.kemKey, info, plaintext: dealt.shares[recipient]!, random }))
  }
  const dealing = { dealer, commitments: dealt.commitments, possession: dealt.possession, shares }
  return [dealing, signLabelled(signingKey, labels.dealing, encode(dealingClaim, [plan, dealing]))]
}

/** @returns the trustee's `ready` signature. */
async function checkAndSign(
  { keyring }: Cipherlog,
  file: OpenedFile,
  own: number,
  { signingKey, kemKey }: Entry<'reader'>,
): Promise<Uint8Array> {
  const { fitsCommitments, sumOfShares } = await import('@cipherlog/client/zk-provers')
  const { plan, clients, dealings } = file
  const shares: Uint8Array[] = []
  for (const [{ dealer, commitments, shares: sealed }] of dealings) {
    const info = infoOf(plan, dealer, own)
    const share = await openFromSender({ secretKey: kemKey, info, ...sealed[own]! }).catch(noResult)
    if (share === undefined || !fitsCommitments(share, commitments, own)) {
      throw wrongDealing(clients[dealer]!, `gives ${nameOf(clients[own]!)} a share that does not fit its commitments`)
    }
    shares.push(share)
  }
  const claim = claimOf(file)
  const version = keyVersionDigest(claim.version)
  keyring.add({ type: 'trusteeShare', cluster: plan.cluster, version, secret: sumOfShares(shares) })
  await keyring.save()
  return readySignature(signingKey, claim)
}

/** The key that all dealings add up to. */
function claimOf({ plan: { cluster, keyset, threshold }, dealings: signed }: TrusteesFile): KeyVersionClaim {
  const dealings = signed.map(([dealing]) => dealing).toSorted((a, b) => a.dealer - b.dealer)
  const [publicKey, ...commitments] = Array.from({ length: threshold }, (_, degree) =>
    sumOfPoints(dealings.map((dealing) => dealing.commitments[degree]!)),
  )
  const dealers = dealings.map((dealing) => ({ commitment: dealing.commitments[0]!, possession: dealing.possession }))
  const version: KeyVersion = { publicKey, trustees: { commitments, dealers } }
  return { cluster, keyset, keyEpoch: 1, version }
}

/** Decodes a text, which is attacker-controlled, and verifies all that is public in it. */
async function openFile(log: Cipherlog, text: string): Promise<OpenedFile> {
  checkArgument('the text', text, 'string')
  const file = decodeFile(text)
  const { plan, dealings, ready } = file
  if (!equalBytes(plan.cluster, log.cluster))
    throw invalid('The trustees make this key for another cluster; connect to that one.')
  const problem = problemOfThreshold(plan.threshold, plan.trustees.length)
  if (problem !== undefined) throw invalid(problem)
  const clients = await clientsOf(log, plan)
  for (const indexes of [dealings.map(([{ dealer }]) => dealer), ready.map(([trustee]) => trustee)]) {
    if (new Set(indexes).size < indexes.length || indexes.some((index) => index >= clients.length)) throw damaged()
  }
  for (const [dealing, signature] of dealings) checkDealing(plan, clients[dealing.dealer]!, dealing, signature)
  if (ready.length > 0) {
    if (dealings.length < clients.length) throw damaged()
    const claim = claimOf(file)
    if (!ready.every(([trustee, signature]) => saysReady(clients[trustee]!.reader.signingKey, claim, signature))) {
      throw damaged()
    }
  }
  return { ...file, clients }
}

function decodeFile(text: string): TrusteesFile {
  try {
    return decodeLine(text, prefix, trusteesFile)
  } catch (cause) {
    if (errorCode(cause) !== 'ERR_INVITATION') throw cause
    throw damaged(cause)
  }
}

function checkDealing(
  plan: TrusteesPlan,
  dealer: OpenedFile['clients'][number],
  dealing: Dealing,
  signature: Uint8Array,
): void {
  const { commitments, possession, shares } = dealing
  if (!verifyLabelled(dealer.reader.signingKey, labels.dealing, encode(dealingClaim, [plan, dealing]), signature)) {
    throw damaged()
  }
  if (commitments.length !== plan.threshold || shares.length !== plan.trustees.length) {
    throw wrongDealing(dealer, 'is for another threshold or number of trustees')
  }
  const statement = { ...dealerStatement(plan.cluster, plan.keyset, dealer.reader), publicKey: commitments[0]! }
  if (!verifyElgamalPop(statement, possession)) throw wrongDealing(dealer, 'lacks its proof of possession')
  try {
    for (const commitment of commitments.slice(1)) checkElgamalPublicKey(commitment)
  } catch (cause) {
    if (!(cause instanceof CipherlogError)) throw cause
    throw wrongDealing(dealer, 'has a commitment that is no valid point')
  }
}

async function clientsOf({ view }: Cipherlog, { trustees }: TrusteesPlan): Promise<OpenedFile['clients']> {
  await requireRulesForWrites(view, 'keys of trustees')
  await view.refresh()
  // One replica may not have published a trustee that was added a moment ago.
  await view.find((each) => trustees.every((id) => each.registry.client(id) !== undefined) || undefined)
  const { registry } = view.current
  const clients = trustees.map((id) => {
    const client = registry.client(id)
    if (client === undefined || client.revoked !== undefined) {
      throw invalid(`The trustee ${toHex(id)} is no client of this cluster, or is revoked; begin a key with others.`)
    }
    const { reader } = client
    if (reader === undefined) {
      throw invalid(
        `The client ${nameOf(client)} has no reader keys; add it as a reader: \`cipherlog clients add --read\`.`,
      )
    }
    return { ...client, reader }
  })
  if (new Set(clients.map(({ reader }) => toHex(reader.signingKey))).size < clients.length) {
    throw invalid('A trustee is named twice; name each once.')
  }
  return clients
}

function progressOf({ clients, ...file }: OpenedFile): TrusteesProgress {
  const { plan, dealings, ready } = file
  return {
    text: prefix + toBase64(encode(trusteesFile, file)),
    keyset: plan.keyset,
    threshold: plan.threshold,
    trustees: clients.map(({ id, label }, i) => ({
      client: id,
      label,
      hasDealt: dealings.some(([{ dealer }]) => dealer === i),
      hasSigned: ready.some(([trustee]) => trustee === i),
    })),
    isComplete: ready.length === clients.length,
  }
}

function infoOf(plan: TrusteesPlan, dealer: number, recipient: number): Uint8Array {
  return encode(dealtShareInfo, [utf8(labels.dealtShare), sha256(encode(trusteesPlan, plan)), dealer, recipient])
}

const nameOf = ({ id, label }: ClientEntry): string => label ?? toHex(id)

const invalid = (message: string, cause?: unknown): CipherlogError =>
  new CipherlogError('ERR_TRUSTEES', message, { cause })

const damaged = (cause?: unknown): CipherlogError =>
  invalid('This is no file of trustees, or it was changed on its way; ask its sender for it again.', cause)

const wrongDealing = (dealer: ClientEntry, what: string): CipherlogError =>
  invalid(`The dealing of ${nameOf(dealer)} ${what}; nothing was signed. Begin a new key.`)
