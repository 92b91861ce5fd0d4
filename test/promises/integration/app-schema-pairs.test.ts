/** Applies generated pairs of schemas. The clients' own reads and writes show their rights, and no result of the planner does. */
import { Cipherlog, Keyring } from '@cipherlog/client'
import { Operator } from '@cipherlog/operator'
import { errorCode } from '@cipherlog/core'
import * as fc from 'fast-check'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { applySchema, open, planSchema, type NamespaceSchema, type Schema } from '../../../packages/app/src/index.ts'

type Name = 'a' | 'b' | 'c' | 'd'
const names: Name[] = ['a', 'b', 'c', 'd']
const labels = ['api', 'job'] as const
const oneOf = <T>(...all: T[]) => fc.noBias(fc.constantFrom(...all))
const some = fc.oneof({ weight: 4, arbitrary: fc.noBias(fc.subarray<string>(names)) }, fc.constant(['*']))
const rights = fc.record({ read: some, write: some, erase: some })
const shapes = fc.record({
  omitted: oneOf<Name | undefined>(undefined, ...names),
  days: oneOf(undefined, 10, 400),
  field: oneOf(undefined, 'x', 'y'),
  api: rights,
  job: fc.option(rights, { nil: undefined, freq: 3 }),
})
type Shape = typeof shapes extends fc.Arbitrary<infer T> ? T : never

function schemaOf(prefix: string, shape: Shape): Schema {
  const { omitted, days, field } = shape
  const all: Record<Name, NamespaceSchema> = {
    a: { machine: 'kv', readPolicy: 'granted', indexes: field ? { by: { fields: [field] } } : {} },
    b: { machine: 'kv' },
    c: { machine: 'log', keep: days === undefined ? undefined : `${days}d` },
    d: { machine: 'counter' },
  }
  const full = (list: readonly string[]) => list.filter((name) => name !== omitted).map((name) => `${prefix}/${name}`)
  const clients = labels.flatMap((label) => {
    if (shape[label] === undefined) return []
    const { read, write, erase } = shape[label]
    // Only readers can change a namespace with an index.
    const changesA = [...write, ...erase].some((name) => name === '*' || (name === 'a' && omitted !== 'a'))
    const grants = changesA ? [{ namespaces: `${prefix}/a`, operations: ['read'] }] : []
    return [[`${prefix}-${label}`, { read: full(read), write: full(write), erase: full(erase), grants }] as const]
  })
  return {
    namespaces: Object.fromEntries(
      names.filter((name) => name !== omitted).map((name) => [`${prefix}/${name}`, all[name]]),
    ),
    clients: Object.fromEntries(clients),
  }
}

let owner: Cipherlog
const onWarning = () => undefined
beforeAll(async () => void (owner = await open({ namespaces: {} }, { temporary: true })))
afterAll(() => owner.close())

const head = async () => (await owner.view.refresh()).registry.head.number

function write(log: Cipherlog, namespace: string, name: string) {
  if (namespace.endsWith('c')) return log.log(namespace, { partition: name }).append(7)
  return namespace.endsWith('d')
    ? log.counter(namespace).add(7n, { cell: name })
    : log.kv(namespace).put(name, { x: name, y: `${name}!` })
}

async function reads(log: Cipherlog, namespace: string, name: string): Promise<boolean> {
  if (namespace.endsWith('c')) return (await log.log(namespace, { partition: name }).read()).entries[0]?.value === 7
  if (namespace.endsWith('d')) return (await log.counter(namespace).read({ cell: name }))?.value === 7n
  return (await log.kv<{ x: string }>(namespace).get(name))?.value.x === name
}

const succeeds = (call: Promise<unknown>): Promise<boolean> =>
  call.then(Boolean, (error: unknown) => {
    if (/^ERR_(KEY_MISSING|POLICY_(GRANT|READ))$/.test(errorCode(error) ?? '')) return false
    throw error
  })

const pairs = Number(process.env['CIPHERLOG_SCHEMA_PAIRS'] ?? 4)

test.each(Array.from({ length: pairs }, (_, i) => [i + 1, i >= pairs / 2] as const))(
  'the clients of the second schema have exactly its rights (seed %i, groups: %s)',
  async (seed, hasGroups) => {
    if (hasGroups && !owner.view.logs.areMany) await new Operator(owner).enableGroups()
    const prefix = `s${seed}`
    const [from, to] = (await fc.sample(shapes, { seed, numRuns: 2 })) as [Shape, Shape]
    const [first, second] = [schemaOf(prefix, from), schemaOf(prefix, to)]
    const clients = { ...first.clients, ...second.clients }
    const held = new Map(Object.keys(clients).map((label) => [label, new Keyring()]))
    const keyringsOf = (has: (label: string) => boolean) =>
      Object.fromEntries([...held].filter(([label]) => has(label)))
    await applySchema(owner, first, { keyrings: keyringsOf((label) => label in first.clients!), onWarning })
    for (const namespace of Object.keys(first.namespaces)) await write(owner, namespace, 'old')

    // In production, the operator has no keyring of an existing client.
    const keyrings = keyringsOf((label) => label in second.clients! && (seed % 3 === 0 || !(label in first.clients!)))
    const before = await head()
    const plan = await planSchema(owner, second, { keyrings })
    const left = [...Object.keys(first.namespaces), ...Object.keys(first.clients!)].filter(
      (name) => !(name in second.namespaces || name in second.clients!),
    )
    if (from.field && !to.field && from.omitted !== 'a' && to.omitted !== 'a') left.push(`${prefix}/a:by`)
    if (from.days && !to.days && from.omitted !== 'c' && to.omitted !== 'c') left.push(`${prefix}/c`)
    expect(
      plan.undeclared
        .map(({ target }) => target)
        .filter((name) => name.split(/[/-]/)[0] === prefix)
        .sort(),
    ).toEqual(left.sort())

    const namespaces = Object.keys({ ...first.namespaces, ...second.namespaces })
    const rightsIn = (
      { read = [], write: written = [], erase, grants = [] }: (typeof clients)[string],
      namespace: string,
    ) => {
      const has = (list: readonly string[]) => list.includes(namespace) || list.includes(`${prefix}/*`)
      return {
        read: has([...read, ...grants.map((each) => each.namespaces)]),
        write: has(written),
        erase: namespace.endsWith('b') && has(erase as string[]),
      }
    }
    const losesRight = Object.entries(first.clients!).some(([label, client]) =>
      namespaces.some((name) =>
        (['read', 'write', 'erase'] as const).some(
          (right) => rightsIn(client, name)[right] && !rightsIn(clients[label]!, name)[right],
        ),
      ),
    )
    if (losesRight)
      await expect(applySchema(owner, second, { keyrings })).rejects.toMatchObject({ code: 'ERR_SCHEMA_CONSENT' })
    expect(await head()).toBe(before)

    const options = { keyrings, allowDestructive: true, onWarning }
    let stepsLeft = seed % plan.steps.filter(({ risk }) => risk !== 'manual').length
    const onStep = (): void => {
      if (stepsLeft-- === 0) throw new Error('interrupted')
    }
    await expect(applySchema(owner, second, { ...options, onStep })).rejects.toThrow('interrupted')
    const applied = await applySchema(owner, second, options)
    const after = await head()
    expect([(await applySchema(owner, second, { keyrings, onWarning })).steps, await head()]).toEqual([[], after])

    for (const namespace of namespaces) await write(owner, namespace, 'new')
    for (const [label, keyring] of held) {
      const log = await Cipherlog.connect({
        endpoints: owner.replicas.endpoints,
        trustPolicy: owner.trustPolicy,
        keyring,
      })
      onTestFinished(() => log.close())
      for (const namespace of namespaces) {
        const expected = rightsIn(clients[label]!, namespace)
        let opensOlder = expected.read && namespace in first.namespaces
        if (applied.left.some(({ target, message }) => target === label && message.includes(`${namespace}\``))) {
          // The manual step. A client can confirm a rewrap only if it may write.
          const { keyset } = owner.view.current.registry.namespace(namespace)!
          if (namespace.endsWith('d')) await owner.rekey(keyset)
          else if (expected.write) for (const each of [owner, log]) await each.rewrap(keyset)
          else opensOlder = false
        }
        expect(
          {
            read: await succeeds(reads(log, namespace, 'new')),
            write: await succeeds(write(log, namespace, label)),
            erase: namespace.endsWith('b') && (await succeeds(log.kv(namespace).erase(label))),
          },
          `${label} in ${namespace}`,
        ).toEqual(expected)
        if (opensOlder) expect(await reads(log, namespace, 'old'), `${label} in ${namespace}`).toBe(true)
      }
    }
    for (const namespace of Object.keys(first.namespaces)) expect(await reads(owner, namespace, 'old')).toBe(true)
    const days = [to, from].find((shape) => shape.omitted !== 'c' && shape.days)?.days
    expect(owner.view.current.registry.namespace(`${prefix}/c`)?.retention?.keepMs).toBe(days && days * 86_400_000)
    const field = [to, from].find((shape) => shape.omitted !== 'a' && shape.field)?.field
    if (field)
      expect(
        (
          await owner
            .kv(`${prefix}/a`)
            .find('by', field === 'x' ? 'new' : 'new!')
            .next()
        ).value,
      ).toMatchObject({ name: 'new' })
  },
)
