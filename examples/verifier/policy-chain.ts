/** Leads from the trust policy to the signers of each checkpoint (docs/reference/verification.md "Policy chains"). */
import { decode, encodeArray } from './cbor.ts'
import { type NoteKey, parseNote, parseWitness, verifyCosigned } from './checkpoint.ts'
import * as format from './formats.ts'
import type { CosignerSet, GroupStart, KeyEvent, KeyQuorum, PolicyChainLink, TrustPolicy } from './formats.ts'
import { roles, rootGroup } from './formats.ts'
import {
  areDistinct,
  type Check,
  checksOf,
  hasSigned,
  hex,
  isSameTree,
  isValidKey,
  sha256,
  type Tree,
  verifyInclusion,
} from './primitives.ts'

const check: Check = checksOf('policy-chains')
const checkOperators: Check = checksOf('signatures-of-operators')

type RoleSignature = readonly [role: number, index: number, signature: Buffer]

export interface Operators {
  readonly version: number
  readonly quorum: KeyQuorum
  readonly recovery: KeyQuorum | undefined
}

/** The state after the genesis or a link. */
export interface Stage {
  /** The digest of the genesis or the link's event, without the signatures. */
  readonly digest: Buffer
  readonly generation: number
  readonly cosigners: CosignerSet
  readonly operators: Operators
  readonly head: { readonly number: number; readonly digest: Buffer }
  readonly leafIndex: number
  readonly transition?: Tree
  readonly start?: GroupStart
}

function verifyThreshold(
  quorum: KeyQuorum | undefined,
  role: number,
  label: string,
  bytes: Buffer,
  signatures: RoleSignature[],
): void {
  checkOperators(quorum && signatures.length >= quorum.threshold, 'Too few operators have signed.')
  checkOperators(areDistinct(signatures.map(([, index]) => index)), 'An operator has signed twice.')
  for (const [claimed, index, signature] of signatures) {
    const key = quorum.keys[index]
    checkOperators(
      claimed === role && key && hasSigned(key, label, bytes, signature),
      'The signature of an operator is wrong.',
    )
  }
}

/** Returns the event, its digest, and the operators after it. */
export function verifyEvent(
  signed: Buffer,
  cluster: Buffer,
  operators: Operators,
): KeyEvent & { digest: Buffer; operators: Operators } {
  const [bytes, signatures] = decode(format.signedKeyEvent, signed)
  const event = decode(format.keyEvent, bytes)
  checkOperators(event.cluster.equals(cluster), 'A key event is for another cluster.')
  checkOperators(event.operatorSetVersion === operators.version, 'A key event is for other operators.')
  const change = event.operation.setOperators
  if (change && signatures[0]![0] === roles.recovery)
    verifyThreshold(operators.recovery, roles.recovery, 'key-event', bytes, signatures)
  else verifyThreshold(operators.quorum, roles.operator, 'key-event', bytes, signatures)
  const next = change && {
    version: event.number,
    quorum: change.operators,
    recovery: change.recovery?.keys ?? operators.recovery,
  }
  return { ...event, digest: sha256(bytes), operators: next ?? operators }
}

const keysOf = ({ quorum, recovery }: Operators): Buffer[] => [...quorum.keys, ...(recovery?.keys ?? [])]

export class PolicyChain {
  readonly trust: TrustPolicy
  readonly name: string
  /** Those of the genesis. */
  readonly rulesVersion: number
  readonly witnesses: readonly NoteKey[]
  readonly stages: Stage[] = []
  /** The holder and purpose of every key so far, by the key in hex. */
  readonly #uses = new Map<string, string>()

  /** @throws Refusal unless the genesis is the trusted one and every link holds. */
  constructor(chain: Buffer, trustPolicy: Buffer) {
    const trust = (this.trust = decode(format.trustPolicy, trustPolicy))
    const [signedGenesis, links] = decode(format.policyChain, chain)
    const [bytes, possessions] = decode(format.signedGenesis, signedGenesis)
    check(sha256(bytes).equals(trust.cluster) && trust.group.equals(rootGroup), 'The trust policy names another log.')
    const genesis = decode(format.genesis, bytes)
    this.name = genesis.name
    this.rulesVersion = genesis.rulesVersion
    this.#add(this.#verifyGenesis(genesis, possessions))
    for (const link of links) {
      const last = this.stages.at(-1)!
      const next =
        link.transitionCheckpoint === undefined ? this.#verifyStart(link, last) : this.#verifyChange(link, last)
      check(link.origin === this.originOf(next) && link.leafIndex === next.leafIndex, 'A link names another position.')
      this.#add(next)
    }
    check(this.stages.at(-1)!.generation >= trust.generation, 'The chain ends before the trusted generation.')
    this.witnesses = trust.witnesses.map(parseWitness)
    check(
      areDistinct([...this.#uses.keys(), ...this.witnesses.map(({ key }) => hex(key))]),
      'The key of a witness has a second use.',
    )
  }

  get starts(): GroupStart[] {
    return this.stages.flatMap(({ start }) => start ?? [])
  }

  get operatorChanges(): Stage[] {
    return this.stages.filter(({ operators }, at) => at > 0 && operators !== this.stages[at - 1]!.operators)
  }

  originOf({ group = rootGroup, generation }: { group?: Buffer; generation: number }): string {
    return `${this.name}/${hex(this.trust.cluster).slice(0, 16)}/${hex(group)}/${generation}`
  }

  #add(stage: Stage): void {
    for (const key of keysOf(stage.operators)) this.#uses.set(hex(key), 'operator')
    this.stages.push(stage)
  }

  #verifyGenesis(genesis: ReturnType<typeof format.genesis>, possessions: RoleSignature[]): Stage {
    const { cosigners, circuits, mode } = genesis
    const operators = { version: 0, quorum: genesis.operators, recovery: genesis.recovery?.keys }
    const [isDevelopment, quorums] = [mode === 1, [operators.quorum, operators.recovery ?? []].flat()]
    check(genesis.rulesVersion <= 8 && genesis.rulesVersion !== 6, 'The genesis has unknown rules.')
    check(
      quorums.every(({ threshold, keys }) => threshold <= keys.length),
      'A threshold exceeds its keys.',
    )
    check(
      circuits.every(({ rule, ceremony }) => !rule && (isDevelopment || ceremony)),
      'A circuit is not allowed in this genesis.',
    )
    check(
      areDistinct(circuits.flatMap(({ id, verificationKey }) => [id, hex(verificationKey)])),
      'A circuit is listed twice.',
    )
    const ofRole = (role: number) => possessions.flatMap(([own, ...proof]) => (own === role ? [proof] : []))
    this.#verifyPossessions(roles.operator, operators.quorum.keys, ofRole(roles.operator))
    this.#verifyPossessions(roles.recovery, operators.recovery?.keys ?? [], ofRole(roles.recovery))
    this.#admit(cosigners, ofRole(roles.answer), 'new')
    check(areDistinct([...this.#uses.keys(), ...keysOf(operators).map(hex)]), 'A key has a second use.')
    const digest = this.trust.cluster
    return { digest, generation: 0, cosigners, operators, head: { number: 0, digest }, leafIndex: 0 }
  }

  #verifyPossessions(role: number, keys: Buffer[], proofs: [number, Buffer][]): void {
    check(proofs.length === keys.length, 'The number of proofs of possession is wrong.')
    for (const [index, key] of keys.entries()) {
      const proof = new Map(proofs).get(index)
      check(
        proof && hasSigned(key, 'pop', encodeArray(this.trust.cluster, role, key), proof),
        'A proof of possession is wrong.',
      )
    }
  }

  #admit({ members, quorum }: CosignerSet, possessions: [number, Buffer][], allowed: 'new' | 'new or kept'): void {
    check(2 * quorum > members.length && quorum <= members.length, 'A quorum is not a majority.')
    check(areDistinct(members.map(({ peerId }) => hex(peerId))), 'Two replicas have one peer id.')
    for (const { peerId, ...keys } of members) {
      for (const [purpose, key] of Object.entries(keys)) {
        const [use, earlier] = [`${purpose} of ${hex(peerId)}`, this.#uses.get(hex(key))]
        check(isValidKey(key), 'A key is not a point of prime order.')
        check(earlier === undefined || (allowed !== 'new' && earlier === use), 'A key has a second use.')
        this.#uses.set(hex(key), use)
      }
    }
    this.#verifyPossessions(
      roles.answer,
      members.map(({ answerKey }) => answerKey),
      possessions,
    )
  }

  #verifyChange({ event, leafIndex, transitionCheckpoint, end }: PolicyChainLink, last: Stage): Stage {
    const { number, digest, previous, seen, operation, operators } = verifyEvent(
      event,
      this.trust.cluster,
      last.operators,
    )
    check(
      number > last.head.number + 1 || (number > last.head.number && previous.equals(last.head.digest)),
      'An event does not follow the link before it.',
    )
    check(leafIndex >= Math.max(seen.treeSize, last.transition?.treeSize ?? 0), 'The leaf of an event is too early.')
    const transition = parseNote(transitionCheckpoint!)
    check(
      transition.treeSize >= leafIndex + 2 && transition.treeSize <= leafIndex + 256,
      'A transition is not in the batch of its event.',
    )
    const cosigners = operation.cosignerSet?.set ?? last.cosigners
    if (operation.cosignerSet) {
      const keys = [...last.cosigners.members, ...cosigners.members].map(({ cosignerKey }) => hex(cosignerKey))
      check(new Set(keys).size <= 10, 'A transition has too many cosigners.')
      this.#admit(cosigners, operation.cosignerSet.possessions, 'new or kept')
    } else {
      check(operation.setOperators && end, 'A link proves neither new cosigners nor new operators.')
      verifyInclusion(end.batchRecord, transition.treeSize - 1, end.path, transition)
      const { registryHead } = decode(format.batchRecord, end.batchRecord)
      check(
        registryHead.number === number && registryHead.digest.equals(digest),
        'The log has another event than the link.',
      )
    }
    verifyCosigned(transition, this.originOf(last), this.name, [last.cosigners, cosigners])
    return {
      digest,
      generation: last.generation,
      cosigners,
      operators,
      head: { number, digest },
      leafIndex,
      transition,
    }
  }

  #verifyStart({ event }: PolicyChainLink, last: Stage): Stage {
    const [bytes, signatures] = decode(format.signedGroupStart, event)
    const start = decode(format.groupStart, bytes)
    const [{ generation, cosigners, registryHead: head }, { operators }] = [start, last]
    checkOperators(start.cluster.equals(this.trust.cluster), 'A group start is for another cluster.')
    checkOperators(start.operatorSetVersion === operators.version, 'A group start is for other operators.')
    verifyThreshold(operators.quorum, roles.operator, 'group-start', bytes, signatures)
    check(
      start.group.equals(rootGroup) && start.oldOrigin === this.originOf(last),
      'A group start continues another log.',
    )
    check(generation > last.generation, 'A group start does not raise the generation.')
    check(
      head.number >= last.head.number && start.end.treeSize >= (last.transition?.treeSize ?? 2),
      'A group start undoes the link before it.',
    )
    if (head.number === last.head.number && (!last.start || head.number === 0)) {
      check(head.digest.equals(last.head.digest), 'A group start follows another event.')
    }
    verifyTails(start)
    this.#admit(cosigners, start.possessions, 'new')
    return { digest: sha256(bytes), generation, cosigners, operators, head, leafIndex: 0, start }
  }
}

function verifyTails({ rescue, oldOrigin, end: rootEnd, groups }: GroupStart): void {
  if (rescue === undefined) return
  const origins = rescue.logs.map(({ origin }) => origin)
  check(areDistinct(origins) && origins.includes(oldOrigin), 'A rescue names the wrong logs.')
  for (const { origin, end, cosigned, held, partsFrom } of rescue.logs) {
    const continued =
      origin === oldOrigin ? rootEnd : groups?.findLast(({ group }) => hex(group) === origin.split('/').at(-2))?.end
    check(isSameTree(end, continued ?? end), 'A rescue names another end than its group start.')
    check(cosigned <= held && held <= partsFrom && partsFrom <= end.treeSize, 'The sizes of a rescue are out of order.')
  }
}
