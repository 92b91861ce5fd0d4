/** Creates a cluster for `init`, `up` and `kubernetes init`. It loads the SDK only when it is called. */
import { join } from 'node:path'
import type { Profile } from '@cipherlog/client/profile'
import type { Founder } from '@cipherlog/cluster/create-cluster'
import type { Host } from '@cipherlog/cluster/hosts'
import { clusterFiles } from '@cipherlog/cluster/layout'
import { UsageError } from '@cipherlog/common/exit-codes'
import { readBytes } from '@cipherlog/common/files'
import { shown } from '@cipherlog/common/shown-path'
import { CipherlogError } from '@cipherlog/core'
import { modes } from '@cipherlog/format'
import { oneOf } from '../arguments/arguments.ts'
import type { Context } from './context.ts'

export interface InitOptions {
  readonly name: string
  readonly nodes: number
  /** 0: any free ports. */
  readonly basePort: number
  readonly mode: string
  readonly token?: string
  /** Default: the newest. */
  readonly rules?: number
  /** File with outside witnesses. */
  readonly witnesses?: string
  /** The replicas, if their hosts have made their keys. */
  readonly founders?: readonly Founder[]
}

const modeNames = Object.keys(modes) as (keyof typeof modes)[]

export const initDefaults: InitOptions = { name: 'example.test/dev', nodes: 3, basePort: 7101, mode: 'production' }

export const modeHelp = 'production, or development to try Groth16 circuits without a ceremony; it is permanent'

/**
 * Creates the cluster and prints the facts that its owner should know.
 * @param hosts - one for each replica; default: this machine.
 */
export async function initCluster(context: Context, options: InitOptions, hosts?: readonly Host[]): Promise<Profile> {
  const mode = oneOf(options.mode, modeNames, 'mode')
  const { isClusterName } = await import('@cipherlog/merkle/verify')
  if (!isClusterName(options.name)) {
    throw new UsageError(
      `${JSON.stringify(options.name)} is not a name such as example.com/ledger: lower case, digits, dots, dashes, slashes.`,
    )
  }
  const { name, basePort, rules } = options
  if (rules !== undefined && ![5, 7, 8].includes(rules)) throw new UsageError('--rules takes 5, 7 or 8.')
  const passphrase = await context.passphrase(true)
  const { createCluster } = await import('@cipherlog/cluster/create-cluster')
  const profile = await createCluster(context.directory, {
    name,
    nodes: hosts?.length ?? options.nodes,
    passphrase,
    mode,
    basePort,
    token: options.token,
    founders: options.founders,
    ...(rules === undefined ? {} : { rulesVersion: rules }),
    ...(hosts === undefined ? {} : { hosts }),
  })
  const { output } = context
  // A development cluster is often thrown away, so it gets only a hint.
  output[mode === 'production' ? 'warn' : 'note'](
    `${shown(profile.keyringFile)} holds the only copy of the cluster's keys. Once the cluster runs, make a recovery kit with \`cipherlog kit create FILE\`, and keep it offline.`,
  )
  if (options.witnesses !== undefined) {
    const { useWitnesses } = await import('@cipherlog/cluster/witnesses')
    await useWitnesses(context.directory, options.witnesses)
    output.note(
      'Give each witness what `cipherlog audit policy` prints, before `cipherlog up`: nobody can write without them.',
    )
    return profile
  }
  output.note(
    'No outside witness is configured, so a party that runs all nodes could show a different history to a new client.',
  )
  output.note(
    "Keep receipts and checkpoints out of that party's reach; `cipherlog audit verify --earlier` checks a trail against a checkpoint.",
  )
  return profile
}

/** @throws CipherlogError `ERR_DIRECTORY` if the cluster of this directory has another mode. */
export async function requireMode(directory: string, wanted: string): Promise<void> {
  const { openGenesis } = await import('@cipherlog/registry')
  const { genesis } = openGenesis(await readBytes(join(directory, clusterFiles.genesis)))
  if (genesis.mode === modes[oneOf(wanted, modeNames, 'mode')]) return
  const message = `The cluster in ${shown(directory)} does not have the mode ${wanted}, and a mode is permanent. Leave out --mode, or name a new folder with --dir.`
  throw new CipherlogError('ERR_DIRECTORY', message)
}
