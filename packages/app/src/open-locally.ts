/** `open` without a secret: applies the schema as the owner of a local cluster, and connects as the chosen client. */
import { Cipherlog, type OpenOptions, type SecretOptions, type Warning } from '@cipherlog/client'
import { CipherlogError } from '@cipherlog/core'
import { openLocalCluster, withSetupLock, type LocalCluster } from './local-cluster.ts'
import { applySchema } from './plan/apply.ts'
import { planTasks } from './plan/plan.ts'
import type { Step } from './plan/step.ts'
import type { CheckedSchema } from './schema/define-schema.ts'
import type { Schema } from './schema/types.ts'

interface Opening {
  readonly schema: Schema
  readonly checked: CheckedSchema
  /** Undefined: a temporary one. */
  readonly folder: string | undefined
  readonly as: string | undefined
  readonly ofOwner: OpenOptions
  readonly ofConnection: SecretOptions
  readonly warn: (warning: Warning) => void
}

export async function openLocally(opening: Opening): Promise<{ log: Cipherlog; release: () => Promise<void> }> {
  const { checked, folder, ofOwner, ofConnection, warn } = opening
  const hasDevelopmentKeys = [...checked.circuits.values()].some(({ ceremony }) => ceremony === undefined)
  const mode = hasDevelopmentKeys ? 'development' : undefined
  // `open` has chosen this folder, and a temporary cluster ignores the secret on purpose, so nothing is left to warn of.
  const cluster = await openLocalCluster(folder, { ...ofOwner, onWarning: () => undefined }, warn, mode)
  const { owner, directory } = cluster
  const release = () => cluster.release()
  try {
    const secret = await setUp(cluster, opening)
    if (secret === undefined) return { log: owner, release }
    await owner.close()
    return { log: await Cipherlog.fromSecret(secret, ofConnection), release }
  } catch (error) {
    await owner.close().finally(release)
    if (folder === undefined || !(error instanceof CipherlogError) || !error.code.startsWith('ERR_SCHEMA_')) throw error
    const message = `${error.message} Commands find this cluster with \`--dir ${directory}\`.`
    throw new CipherlogError(error.code, message, { details: error.details })
  }
}

/** @returns the secret of the client `as`. */
async function setUp(
  { owner, directory }: LocalCluster,
  { schema, checked, folder, as, ofOwner: { signal }, warn }: Opening,
): Promise<string | undefined> {
  const { ClientKeyrings } = await import('@cipherlog/cluster/client-keyrings')
  const stored = new ClientKeyrings(directory, owner)
  let keyring = as === undefined ? undefined : await stored.find(as)
  const keyrings = () => keyring && { [as!]: keyring }
  const hasSteps = async () =>
    (await planTasks(owner, checked, { keyrings: keyrings() })).steps.some(({ risk }) => risk !== 'manual')
  if ((as !== undefined && keyring === undefined) || (await hasSteps())) {
    // An operator may have taken these rights away, and a mere restart must not return them in silence.
    const onStep = ({ action, target, message }: Step): void => {
      const isKnown = owner.view.current.registry.clients().some(({ label }) => label === target)
      if (isKnown && (action === 'set-grants' || action === 'add-client'))
        warn({
          code: 'rights-from-schema',
          severity: 'warning',
          message: `The schema gives ${target} rights that it lacks. ${message}`,
        })
    }
    // A temporary cluster is deleted at its close, so a wrong term does no harm there.
    const permanent = [...checked.namespaces].flatMap(([name, each]) =>
      folder === undefined && each.permanent ? name : [],
    )
    await withSetupLock(directory, async () => {
      await owner.keyring.reload()
      if (as !== undefined) keyring = await stored.findOrCreate(as)
      await applySchema(owner, schema, { keyrings: keyrings(), permanent, onWarning: warn, onStep, signal })
    })
  }
  return keyring && stored.secretOf(keyring)
}
