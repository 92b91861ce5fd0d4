/** A round of erasure rewrites only the envelopes that have changed. This searches all files for what it may have missed. */
import { join } from 'node:path'
import { decode, toHex } from '@cipherlog/core'
import { commandBundle, signedCommandBundle, wraps as wrapsCodec } from '@cipherlog/format'
import { searchFolders, type Canary } from '@cipherlog/testkit/canaries'
import { expect, onTestFinished, test } from 'vitest'
import { eventually } from '../../packages/testkit/src/eventually.ts'
import { command } from '../conformance/verifier/live-cluster.ts'
import { createKv, startProcesses } from '../integration/processes.ts'

test("no file keeps a person's wrapped keys after an erasure that follows another, a rewrap, a restart or a split", async () => {
  const cluster = await startProcesses({ nodes: 3 })
  onTestFinished(() => cluster.close())
  const { log } = cluster
  await createKv(cluster, 'people')
  const kv = log.kv('people')
  const keys = new Map<string, Canary[]>()
  const envelopes = new Map<string, Uint8Array>()
  const noteKeys = async (): Promise<void> => {
    for (const [person, id] of envelopes) {
      const { wraps } = await log.replicas.read((connection) => connection.envelope(id))
      const found = decode(wrapsCodec, wraps, 131_072).map(({ ciphertext }) => ({ name: person, bytes: ciphertext }))
      keys.set(person, [...(keys.get(person) ?? []), ...found])
    }
  }
  for (const person of ['first', 'second', 'rewrapped', 'restarted', 'split', 'in a group', 'kept']) {
    const { leaf, command: at } = await kv.put(person, 'secret', { subject: person })
    const { signed } = await log.replicas.read((connection) => connection.leaf(leaf))
    envelopes.set(person, decode(commandBundle, decode(signedCommandBundle, signed)[0]).heads[at]!.envelope!)
  }
  await noteKeys()
  const search = async (canaries: readonly Canary[]) =>
    (await searchFolders([join(cluster.directory, 'nodes')], canaries)).sightings
  const gone: Canary[] = []
  const erase = async (person: string): Promise<void> => {
    expect(await search(keys.get(person)!), person).not.toEqual([])
    await log.untilErased(await log.eraseSubject(person), { timeoutMs: 180_000 })
    envelopes.delete(person)
    gone.push(...keys.get(person)!)
    expect(await search(gone)).toEqual([])
  }

  // The first round after a start rewrites all envelopes, and later ones only those that have changed.
  await erase('first')
  await erase('second')
  await command(cluster, 'keys rotate people --grace 0s')
  await command(cluster, 'keys rewrap people')
  await noteKeys()
  expect(new Set(keys.get('rewrapped')!.map(({ bytes }) => toHex(bytes))).size).toBe(2)
  await erase('rewrapped')
  await cluster.kill(1)
  await cluster.start(1)
  await erase('restarted')
  await command(cluster, 'cluster groups on --yes')
  await log.view.logs.renew()
  const group = toHex((await log.view.logs.servingGroups())[0]!.group)
  await eventually(() => command(cluster, `cluster groups split ${group}`))
  // The replica of the group that has ended stays for a minute.
  await erase('split')
  await erase('in a group')
  expect((await kv.get('kept'))?.value).toBe('secret')
}, 600_000)
