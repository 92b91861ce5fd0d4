import { mkdir, mkdtemp, readdir, readFile, rm, stat, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { openKeyringFile } from '@cipherlog/client'
import type { Profile } from '@cipherlog/client/profile'
import { readTrustPolicy } from '@cipherlog/common/files'
import { toHex } from '@cipherlog/core'
import { passphraseCostOf } from '@cipherlog/crypto/seal'
import { openGenesis } from '@cipherlog/registry'
import { loadConfig, readNodeKeys } from '@cipherlog/server'
import { privateMode } from '@cipherlog/testkit/skipping'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { createCluster } from '../../../../packages/cluster/src/create-cluster.ts'
import { listNodes } from '../../../../packages/cluster/src/layout.ts'
import { hasNewZones, setNewZones } from '../../../../packages/cluster/src/new-zones.ts'

let root: string
let profile: Profile
beforeAll(async () => {
  root = await mkdtemp(join(tmpdir(), 'cipherlog-cluster-'))
  profile = await createCluster(join(root, 'three'), {
    name: 'example.test/three',
    nodes: 3,
    passphrase: 'p',
    mode: 'development',
  })
})
afterAll(() => rm(root, { recursive: true }))

describe('createCluster()', () => {
  test('makes a genesis that the trust policy pins, with development circuits', async () => {
    const { genesis, cluster } = openGenesis(await readFile(join(profile.directory, 'genesis.cbor')))
    expect((await readTrustPolicy(profile.trustPolicyFile)).cluster).toEqual(cluster)
    expect(genesis.cosigners).toMatchObject({ quorum: 2, members: { length: 3 } })
    expect(genesis.circuits.map(({ id }) => id)).toEqual(['sealed-amount-16', 'sealed-amount-32'])
  })

  test('creates node folders that a real node accepts, each listing the other nodes', async () => {
    const nodes = await listNodes(profile.directory)
    const configs = await Promise.all(
      nodes.map(async ({ configFile }) => (await loadConfig({ file: configFile, env: {}, flags: {} })).config),
    )
    expect(configs.map(({ peers }) => peers.length)).toEqual([2, 2, 2])
    expect(configs.map(({ listen }) => `https://127.0.0.1:${listen.api.port}`)).toEqual(profile.endpoints)
    expect((await stat(nodes[0]!.keysFile)).mode & 0o777).toBe(privateMode)
  })

  test('makes folders for other hosts, one of them behind a router, and keeps their zones until they are on the log', async () => {
    const hosts = [
      { name: 'node1', zone: 'fra' },
      { name: '10.0.0.2', address: '203.0.113.7', zone: 'ams' },
      { name: '10.0.0.3', address: '203.0.113.7' },
    ]
    const options = { name: 'example.test/hosts', nodes: 3, hosts, basePort: 7443, passphrase: 'p', logN: 14 }
    const { directory, endpoints } = await createCluster(join(root, 'hosts'), options)
    expect(endpoints).toEqual(['https://node1:7443', 'https://203.0.113.7:7443', 'https://203.0.113.7:7444'])
    const file = join(directory, 'hosts/3/node.toml')
    const { config } = await loadConfig({ file, env: {}, flags: {} })
    expect(config.listen.api).toEqual({ host: '::', port: 7444 })
    expect(config.advertise?.api).toBe('https://203.0.113.7:7444')

    const set: [string, string][] = []
    const setZone = (peerId: Uint8Array, zone: string) => {
      set.push([toHex(peerId), zone])
      return Promise.reject(new Error('the connection is lost'))
    }
    await expect(setNewZones(directory, { setZone })).rejects.toThrow()
    expect(hasNewZones(directory)).toBe(true)
    const event = { number: 1, leaf: 1, digest: new Uint8Array(32) }
    await setNewZones(directory, { setZone: (peerId, zone) => setZone(peerId, zone).catch(() => event) })
    expect(hasNewZones(directory)).toBe(false)
    const ids = [1, 2].map(async (host) =>
      toHex((await readNodeKeys(join(directory, `hosts/${host}/node.keys`))).peerId),
    )
    const [first, second] = await Promise.all(ids)
    expect(set).toEqual([
      [first, 'fra'],
      [first, 'fra'],
      [second, 'ams'],
    ])
    await rm(directory, { recursive: true })
  })

  test('picks free ports if the port is 0', async () => {
    const options = { name: 'example.test/free', nodes: 2, basePort: 0, passphrase: 'p', logN: 14 }
    const { directory, endpoints } = await createCluster(join(root, 'free'), options)
    const ports = endpoints.map((endpoint) => Number(new URL(endpoint).port))
    expect(new Set(ports).size).toBe(2)
    expect(Math.min(...ports)).toBeGreaterThan(1023)
    await rm(directory, { recursive: true })
  })

  test('seals the keyring at the given passphrase cost, or else at the default', async () => {
    const options = { name: 'example.test/cost', nodes: 1, passphrase: 'p', logN: 14 }
    const { directory, keyringFile } = await createCluster(join(root, 'cost'), options)
    expect(passphraseCostOf(await readFile(keyringFile))).toBe(14)
    expect(passphraseCostOf(await readFile(profile.keyringFile))).toBe(17)
    await rm(directory, { recursive: true })
  })

  test('stores the operator, client, reader and name keys only under the passphrase', async () => {
    const keyring = await openKeyringFile(profile.keyringFile, { passphrase: 'p' })
    expect(keyring.entries.map(({ type }) => type).sort()).toEqual(['client', 'nameKey', 'operator', 'reader'])
    const { cluster } = await readTrustPolicy(profile.trustPolicyFile)
    expect(toHex(keyring.identity(cluster)!.client)).toBe(toHex(profile.client))
    await expect(openKeyringFile(profile.keyringFile, { passphrase: 'q' })).rejects.toMatchObject({
      code: 'ERR_PASSPHRASE',
    })
  })

  test('refuses a folder that is not empty, and leaves no partial files beside it', async () => {
    const directory = join(root, 'taken')
    await mkdir(directory)
    await writeFile(join(directory, 'notes'), 'mine')
    const options = { name: 'example.test/x', nodes: 1, passphrase: 'p', logN: 14 }
    await expect(createCluster(directory, options)).rejects.toMatchObject({ code: 'ERR_DIRECTORY' })
    await expect(createCluster(join(root, 'bad'), { ...options, name: 'No Name' })).rejects.toThrow()
    expect((await readdir(root)).sort()).toEqual(['taken', 'three'])
  })

  test('leaves the development circuits out by default', async () => {
    const production = { name: 'example.test/p', nodes: 1, passphrase: 'p', logN: 14 }
    const { directory } = await createCluster(join(root, 'production'), production)
    expect(openGenesis(await readFile(join(directory, 'genesis.cbor'))).genesis.circuits).toEqual([])
    await rm(directory, { recursive: true })
  })
})
