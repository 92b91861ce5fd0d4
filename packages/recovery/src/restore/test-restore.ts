/**
 * Proves that a cluster can be restored from a backup: restores it into a scratch folder, starts one node there on loopback, and reads.
 * Nothing of the real cluster is touched, and everything is removed afterwards.
 */
import { copyFile, mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Cipherlog, Counter, Vector } from '@cipherlog/client'
import { readProfile, type Profile } from '@cipherlog/client/profile'
import { connectAs } from '@cipherlog/cluster/connect'
import type { Finding } from '@cipherlog/cluster/doctor/finding'
import { judgeKits } from '@cipherlog/cluster/doctor/kit-findings'
import { listNodes } from '@cipherlog/cluster/layout'
import { startNodes, stopNodes } from '@cipherlog/cluster/processes/run-nodes'
import { readTrustPolicy } from '@cipherlog/common/files'
import { CipherlogError, errorCode, readU32, systemRandom } from '@cipherlog/core'
import { describeVersions, lostVersions } from '@cipherlog/operator/kit'
import { encodeTrustPolicy } from '@cipherlog/registry'
import { BaseComparison } from '../backup/bases/compare-bases.ts'
import { generationMax } from './generation.ts'
import { restoreCluster, type RestoreOptions } from './restore-cluster.ts'
import { forgetBases, uncheckedBases, uncheckedFile } from './unchecked-bases.ts'

/** Records that are read of each namespace, the newest first. */
const valuesMax = 20
/** The log of a test must not have the name of any real one, which would look like a fork. */
const generationMin = generationMax + 1

export interface TestedNamespace {
  readonly namespace: string
  readonly machine: string
  /** Records, or one sum, that were proven and opened. */
  readonly read: number
  /** Records that no key in the keyring can decrypt. */
  readonly unreadable: number
}

export interface TestedBackup {
  /** Leaves of the root log. */
  readonly treeSize: number
  /** Leaves that were audited in all logs, from the first one on. */
  readonly leaves: number
  /** Bases whose states equal those of the replay. */
  readonly bases: number
  /** The positions of the lost values that the user has accepted. */
  readonly holes: readonly string[]
  readonly namespaces: readonly TestedNamespace[]
  /** Versions that the backup needs, of which this keyring is a reader but lacks the secret. */
  readonly missingKeys: readonly {
    readonly keyset: Uint8Array
    readonly keyEpochs: readonly number[]
    readonly message: string
  }[]
  /** The keys that the backup's recovery kits do not bring back. */
  readonly kitFindings: readonly Finding[]
}

interface TestOptions extends Pick<RestoreOptions, 'passphrase' | 'onProgress' | 'onPlan' | 'warn' | 'acceptedLosses'> {
  readonly backup: string
  /** For messages. */
  readonly name: string
  readonly scratch: string
  readonly onStep: (step: string) => void
}

/** @throws as `restoreCluster`; CipherlogError `ERR_NODE_START`. */
export async function testBackup(
  profile: Profile,
  { backup, name, scratch, passphrase, onProgress, onStep, onPlan, warn, acceptedLosses }: TestOptions,
): Promise<TestedBackup> {
  await mkdir(scratch, { recursive: true })
  const directory = await mkdtemp(join(scratch, 'restored-'))
  try {
    await copyFile(profile.keyringFile, join(directory, 'me.keyring'))
    // Outside witnesses never see the log of a test.
    const trustPolicy = { ...(await readTrustPolicy(profile.trustPolicyFile)), witnesses: [], witnessesRequired: 0 }
    await writeFile(join(directory, 'trust-policy.cbor'), encodeTrustPolicy(trustPolicy))
    await copyFile(join(profile.directory, 'genesis.cbor'), join(directory, 'genesis.cbor'))
    const bases = await BaseComparison.open(backup, await uncheckedBases(profile.directory), warn)
    const { treeSize, leaves, holes } = await restoreCluster(
      {
        ...profile,
        directory,
        endpoints: [],
        keyringFile: join(directory, 'me.keyring'),
        trustPolicyFile: join(directory, 'trust-policy.cbor'),
        memoryFile: join(directory, 'me.memory'),
      },
      {
        sources: [{ name, folder: backup, isNode: false }],
        onBatch: bases.onBatch,
        acceptedLosses,
        note: warn,
        nodes: 1,
        passphrase,
        onProgress,
        onPlan,
        warn,
        generation: generationMin + (readU32(systemRandom.bytes(4), 0) % generationMin),
      },
    )
    if (bases.lacksUsed) {
      const message = `The cluster was restored with --fast, and this backup does not reach the bases that ${uncheckedFile(profile.directory)} lists. Test the source of that restore, or a later backup.`
      throw new CipherlogError('ERR_BACKUP_BASE', message)
    }
    await forgetBases(profile.directory)
    onStep('Starting a node …')
    const nodes = await startNodes(await listNodes(directory))
    try {
      const log = await connectAs(await readProfile(directory), passphrase)
      try {
        onStep('Reading …')
        return {
          treeSize,
          leaves,
          holes,
          bases: bases.equal,
          namespaces: await readSome(log),
          ...(await checkKeys(log, profile)),
        }
      } finally {
        await log.close()
      }
    } finally {
      await stopNodes(nodes)
    }
  } finally {
    await rm(directory, { recursive: true, force: true })
  }
}

async function checkKeys(
  { keyring, view }: Cipherlog,
  profile: Profile,
): Promise<Pick<TestedBackup, 'missingKeys' | 'kitFindings'>> {
  const { registry } = view.current
  const missingKeys = (await lostVersions(keyring, registry)).map((lost) => ({
    ...lost,
    message: `this keyring lacks ${describeVersions(registry, lost)}`,
  }))
  return { missingKeys, kitFindings: judgeKits(registry, profile) }
}

async function readSome(log: Cipherlog): Promise<TestedNamespace[]> {
  const found: TestedNamespace[] = []
  for (const { name: namespace, machine, application } of log.view.current.registry.namespaces()) {
    if (application !== undefined) continue
    const counts =
      machine === 'counter' || machine === 'vector' ? readSum(log[machine](namespace)) : readNewest(log, namespace)
    found.push({ namespace, machine, ...(await counts) })
  }
  return found
}

type Counts = Pick<TestedNamespace, 'read' | 'unreadable'>

async function readNewest(log: Cipherlog, namespace: string): Promise<Counts> {
  const { entries } = await log.read({ namespace, limit: valuesMax, backwards: true })
  return {
    read: entries.filter(({ value }) => value !== undefined).length,
    unreadable: entries.filter(({ problem }) => problem !== undefined && problem !== 'ERR_ERASED').length,
  }
}

async function readSum(sums: Counter | Vector): Promise<Counts> {
  try {
    let read = 0
    for await (const _ of sums.list({ limit: 1, values: true })) read++
    return { read, unreadable: 0 }
  } catch (error) {
    if (errorCode(error) !== 'ERR_KEY_MISSING') throw error
    return { read: 0, unreadable: 1 }
  }
}
