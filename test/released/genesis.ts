/**
 * Another genesis for a cluster that was just made: snapshots that come sooner, two of three operators,
 * and a recovery key.
 */
import { readFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { clusterFiles, listNodes, readProfile } from '@cipherlog/cluster'
import { createKeyringFile, openKeyringFile } from '@cipherlog/client'
import { createGenesis as create, readerOf } from '@cipherlog/operator'
import { systemRandom } from '@cipherlog/core'
import { roles } from '@cipherlog/format'
import { clusterOf, encodeTrustPolicy, openGenesis, possessionOf } from '@cipherlog/registry'
import { cosignerMemberOf, readNodeKeys } from '@cipherlog/server'

/** For a node that keeps nothing of the log beyond its newest snapshot. */
export const shortLogSettings = '\n[storage]\nlog_entries_max = 1\nlog_bytes_max = 1\n'

export interface GenesisChoices {
  /** Default: as before. */
  readonly rulesVersion?: number
  /** Default 60, so that a small log has several. */
  readonly snapshotEveryLeaves?: number
  /** Of another version. */
  readonly createGenesis?: typeof create
}

export async function replaceGenesis(
  directory: string,
  passphrase: string,
  { rulesVersion, snapshotEveryLeaves = 60, createGenesis = create }: GenesisChoices = {},
): Promise<void> {
  const profile = await readProfile(directory)
  const first = openGenesis(new Uint8Array(await readFile(join(directory, clusterFiles.genesis))))
  const before = await openKeyringFile(profile.keyringFile, { passphrase })
  const keys = await Promise.all((await listNodes(directory)).map(({ keysFile }) => readNodeKeys(keysFile)))
  const [operator] = before.operators(clusterOf(first.genesis))
  const operators = [operator!.secretKey, systemRandom.bytes(32), systemRandom.bytes(32)]
  const { cluster, signedGenesis, trustPolicy } = await createGenesis({
    name: profile.name,
    mode: 'development',
    rulesVersion: rulesVersion ?? first.genesis.rulesVersion,
    members: keys.map(cosignerMemberOf),
    answerPossession: ({ cluster, index }) => possessionOf(keys[index]!.answer, roles.answer, cluster),
    operators: { threshold: 2, secretKeys: operators },
    recovery: { threshold: 1, secretKeys: [systemRandom.bytes(32)], delayMs: 86_400_000 },
    circuits: first.genesis.circuits,
    limits: { snapshotEveryLeaves },
  })
  await rm(profile.keyringFile)
  const keyring = await createKeyringFile(profile.keyringFile, { passphrase, label: 'me' })
  operators.forEach((secretKey, index) => keyring.add({ type: 'operator', cluster, index, secretKey }))
  keyring.add({ type: 'client', cluster, client: profile.client, secretKey: systemRandom.bytes(32) })
  keyring.addNameKey(cluster, systemRandom)
  readerOf(keyring, cluster, systemRandom)
  await keyring.save()
  await writeFile(join(directory, clusterFiles.genesis), signedGenesis)
  await writeFile(join(directory, clusterFiles.trustPolicy), encodeTrustPolicy(trustPolicy))
}
