import { decode, encode } from '@cipherlog/core'
import { policyChain as policyChainCodec, roles, type KeyOperation, type PolicyChainLink } from '@cipherlog/format'
import type { NewOperators } from '@cipherlog/format/new-operators'
import { describe, expect, test } from 'vitest'
import { possessionOf } from '../model/claims.ts'
import {
  addClient,
  cluster,
  codeOf,
  cosignerSetEvent,
  ExampleCluster,
  genesis,
  keyOf,
  operatorNames,
  recoveryNames,
  seedOf,
  signedGenesis,
  trustPolicyOf,
} from '../example-cluster.fixture.ts'
import { buildKeyEvent, positionAfter, signKeyEvent, type ChainPosition } from './key-event.ts'
import { signersOf, type SigningRole } from '../model/operator-signatures.ts'
import { openPolicyChain } from '../verify/policy-chain.ts'
import type { Registry } from '../registry.ts'

const dayMs = 86_400_000

/** Signs as these people, who have their places in the sets that are given. */
const signedBy =
  (people: readonly string[], role: SigningRole = roles.operator) =>
  (registry: ChainPosition, operation: KeyOperation): Uint8Array => {
    const { quorum, recovery } = (registry as Registry).operatorSet
    const { keys } = role === roles.operator ? quorum : recovery!.keys
    const here = people.map((name) => ({ secretKey: seedOf(name) }))
    const seen = { treeSize: 2, rootHash: new Uint8Array(32) }
    const notAfter = genesis.createdAt + 30 * dayMs
    const bytes = buildKeyEvent({ after: registry, operation, seen, notAfter })
    return signKeyEvent(bytes, signersOf({ threshold: people.length, keys }, here), role)
  }

/** Operators by name; those in `come` prove that they have their keys. */
const operatorsOf = (names: readonly string[], come: readonly string[], threshold = 2): NewOperators => ({
  operators: { threshold, keys: names.map(keyOf) },
  possessions: come.map((name) => [
    roles.operator,
    names.indexOf(name),
    possessionOf(seedOf(name), roles.operator, cluster),
  ]),
})
const successors = { type: 'setOperators', ...operatorsOf(['ole', 'nora', 'olga'], ['nora']) } as const

const withRules3 = (): ExampleCluster => {
  const example = new ExampleCluster()
  example.apply({ type: 'setRules', rulesVersion: 3 })
  return example
}

/** Publishes the transition of the newest set. */
const publish = (example: ExampleCluster, replicas: readonly string[], logs: readonly string[]): number => {
  const size = example.closeBatch()
  example.notes.set(size, example.note(size, { replicas, logs }))
  return size
}

describe('operators', () => {
  test('are replaced by a majority of themselves, and only the new ones sign from then on', () => {
    const example = withRules3()
    example.apply(successors)
    expect(example.registry.operatorSetVersion).toBe(2)
    expect(example.registry.closesBatch).toBe(true)
    example.closeBatch()
    expect(example.registry.closesBatch).toBe(false)
    expect(codeOf(() => example.apply(addClient('wanda'), signedBy(['otto', 'olga'])))).toBe('ERR_REGISTRY_SIGNATURES')
    example.apply(addClient('wanda'), signedBy(['olga', 'nora']))
    expect(example.registry.client(addClient('wanda').client)).toBeDefined()
  })

  test('can sign several events in a row, the first of which replaces them', () => {
    const { registry } = withRules3()
    const seen = { treeSize: 2, rootHash: new Uint8Array(32) }
    const first = buildKeyEvent({ after: registry, operation: successors, seen, notAfter: 0 })
    expect(positionAfter(first)).toMatchObject({ operatorSetVersion: 2, head: { number: 2 } })
  })

  test.each<[string, string, KeyOperation]>([
    ['without a proof of possession', 'ERR_REGISTRY_POSSESSION', { ...successors, possessions: [] }],
    [
      'with the key of a recovery set',
      'ERR_REGISTRY_KEY_USED',
      { type: 'setOperators', ...operatorsOf(['olga', 'rita'], ['rita']) },
    ],
    [
      'who can never sign',
      'ERR_REGISTRY_OPERATOR_SET',
      { type: 'setOperators', ...operatorsOf(['olga', 'otto'], [], 3) },
    ],
    ['twice', 'ERR_REGISTRY_KEY_USED', { type: 'setOperators', ...operatorsOf(['nora', 'nora'], ['nora']) }],
  ])('are not replaced by operators %s', (_what, code, operation) => {
    expect(codeOf(() => withRules3().apply(operation))).toBe(code)
  })

  test('cannot be replaced under rules 1 and 2', () => {
    expect(codeOf(() => new ExampleCluster().apply(successors))).toBe('ERR_REGISTRY_RULES')
  })

  test('who were removed cannot be added again', () => {
    const example = withRules3()
    example.apply(successors)
    example.closeBatch()
    const back = { type: 'setOperators', ...operatorsOf(['olga', 'otto'], ['otto']) } as const
    expect(codeOf(() => example.apply(back, signedBy(['olga', 'nora'])))).toBe('ERR_REGISTRY_KEY_USED')
  })
})

describe('the recovery set', () => {
  const lost = operatorsOf(['nora', 'nils'], ['nora', 'nils'])
  const byRecovery = signedBy(['rita'], roles.recovery)
  const announced = (): ExampleCluster => {
    const example = withRules3()
    example.apply({ type: 'announceOperators', ...lost }, byRecovery)
    return example
  }

  test('replaces operators after its delay', () => {
    const example = announced()
    expect(codeOf(() => example.apply({ type: 'setOperators', ...lost }, byRecovery))).toBe('ERR_REGISTRY_RECOVERY')
    // A leader checks an event before it has a time. In an idle log the newest time is old.
    const waiting = byRecovery(example.registry, { type: 'setOperators', ...lost })
    const { logTime } = example
    expect(example.registry.check(waiting, { logTime, isEarly: true, knowsSeen: () => true }).kind).toBe('new')
    example.logTime += dayMs
    example.apply({ type: 'setOperators', ...lost }, byRecovery)
    example.closeBatch()
    example.apply(addClient('wanda'), signedBy(['nora', 'nils']))
    expect(example.registry.operators).toEqual(lost.operators)
  })

  test.each<[string, (example: ExampleCluster) => void, NewOperators]>([
    ['whom the operators have refused', (example) => example.apply({ type: 'refuseOperators', reason: 'no' }), lost],
    ['other than the announced ones', () => undefined, operatorsOf(['nora', 'nick'], ['nora', 'nick'])],
  ])('does not appoint operators %s', (_what, meanwhile, wanted) => {
    const example = announced()
    meanwhile(example)
    example.logTime += 2 * dayMs
    expect(codeOf(() => example.apply({ type: 'setOperators', ...wanted }, byRecovery))).toBe('ERR_REGISTRY_RECOVERY')
  })

  test('can authorize nothing else, and operators cannot announce on its behalf', () => {
    expect(codeOf(() => withRules3().apply(addClient('wanda'), byRecovery))).toBe('ERR_REGISTRY_SIGNATURES')
    expect(codeOf(() => withRules3().apply({ type: 'announceOperators', ...lost }))).toBe('ERR_REGISTRY_SIGNATURES')
    expect(codeOf(() => withRules3().apply({ type: 'refuseOperators', reason: 'no' }))).toBe('ERR_REGISTRY_RECOVERY')
    expect([...operatorNames, ...recoveryNames]).toHaveLength(5)
  })
})

describe('the policy chain', () => {
  const example = withRules3()
  const own = ['r1', 'r2', 'r3']
  example.apply(successors)
  const size = publish(example, own, ['r1'])
  example.apply(cosignerSetEvent(['r3', 'r4', 'r5']), signedBy(['nora', 'ole']))
  publish(example, ['r1', 'r2', 'r3', 'r4', 'r5'], ['r1', 'r4'])
  const chain = example.policyChain()
  const [, links] = decode(policyChainCodec, chain)
  const codeWith = (link: Partial<PolicyChainLink>): string | undefined =>
    codeOf(() =>
      openPolicyChain(encode(policyChainCodec, [signedGenesis, [{ ...links[0]!, ...link }]]), trustPolicyOf()),
    )

  test('leads through new operators to the cosigners that they have named', () => {
    const view = openPolicyChain(chain, trustPolicyOf())
    expect(view.setsFor(example.leaves.length + 1)).toEqual([cosignerSetEvent(['r3', 'r4', 'r5']).set])
    expect(view.cosignerSets[1]).toMatchObject({ operatorsChange: true, transitionSize: size })
  })

  test('is rejected without proof that the log contains the event, even with valid signatures', () => {
    const { end: _end, ...without } = links[0]!
    expect(codeOf(() => openPolicyChain(encode(policyChainCodec, [signedGenesis, [without]]), trustPolicyOf()))).toBe(
      'ERR_VERIFY_POLICY_CHAIN',
    )
    const last = example.leaves.length - 1
    const end = { batchRecord: example.leaves[last]!, path: example.inclusionProof(last) }
    expect(codeWith({ end })).toBe('ERR_VERIFY_POLICY_CHAIN')
    expect(codeWith({})).toBeUndefined()
  })

  test('rejects a recovery that is not in the log', () => {
    const forged = withRules3()
    const lost = { type: 'setOperators', ...operatorsOf(['nora', 'nils'], ['nora', 'nils']) } as const
    const event = signedBy(['rita'], roles.recovery)(forged.registry, lost)
    expect(codeWith({ event })).toBe('ERR_VERIFY_POLICY_CHAIN')
  })
})
