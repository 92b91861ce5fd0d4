/** `open`: chooses between a secret, a folder and a temporary cluster. With a secret it loads no code of local nodes. */
import { Cipherlog, type OpenOptions, type Warning } from '@cipherlog/client'
import { chooseCluster } from '@cipherlog/client/choose-cluster'
import { CipherlogError } from '@cipherlog/core'
import { checkMayWrite, checkOptions, openOptionKinds, type OptionKinds } from '@cipherlog/operator/schema'
import { bindSchema, type App } from './handle.ts'
import { emitUnlessInfo } from './plan/apply.ts'
import { requireNeeds } from './plan/needs.ts'
import { checkSchema, grantsOfClient } from './schema/define-schema.ts'
import { grantsOf } from './schema/rights.ts'
import type { Schema } from './schema/types.ts'

/** Options of {@link open}. */
export interface AppOptions<Client extends string = string> extends OpenOptions {
  /** The folder of the local cluster, for runs without a secret. Default: `.cipherlog`. */
  readonly local?: string | undefined
  /** Uses a new cluster, which `close` deletes. `CIPHERLOG_SECRET` then has no effect. */
  readonly temporary?: boolean | undefined
  /** A declared client. A local cluster gives the handle only its rights, and a secret must have them. */
  readonly as?: Client | undefined
  /** Default: the environment variable `CIPHERLOG_SECRET` unless it is empty, or else the file that `CIPHERLOG_SECRET_FILE` names. */
  readonly secret?: string | undefined
  /** Allows a local or temporary cluster under `NODE_ENV=production`. */
  readonly allowLocalInProduction?: boolean | undefined
}

const appOptionKinds: OptionKinds<AppOptions> = {
  ...openOptionKinds,
  local: ['string'],
  temporary: ['boolean'],
  as: ['string'],
  secret: ['string'],
  allowLocalInProduction: ['boolean'],
}

/**
 * Returns a typed connection that checks each write against a schema. With a secret, the call connects and changes nothing.
 * Otherwise it creates or joins a local node, and applies the schema unless a step needs consent.
 * @throws CipherlogError `ERR_SCHEMA_MISSING` with a secret; `ERR_SCHEMA_CONSENT`, `ERR_SCHEMA_CONFLICT` without
 *   one; `ERR_SECRET` if production has none; otherwise as `Cipherlog.open`.
 */
export async function open<const S extends Schema>(
  schema: S,
  options: AppOptions<keyof NonNullable<S['clients']> & string> = {},
): Promise<App<S>> {
  checkOptions('open', options, appOptionKinds)
  const {
    local,
    temporary = false,
    as,
    secret: given,
    allowLocalInProduction,
    onWarning: warn = printWarning,
    ...ofOwner
  } = options
  const { passphrase, passphraseFile, ...ofConnection } = ofOwner
  const checked = checkSchema(schema)
  const declared = as === undefined ? undefined : grantsOfClient(checked, as)
  const everything = grantsOf({ read: ['*'], write: ['*'] }, checked.namespaces)
  if (local === '') throw new RangeError('local must name a folder, such as .cipherlog')
  if (temporary && (local ?? given ?? passphrase ?? passphraseFile) !== undefined)
    throw new TypeError(
      'a temporary cluster has its own folder and keys; leave out local, secret, passphrase and passphraseFile',
    )

  const { folder, secret } = temporary ? {} : await chooseCluster('secret first', { folder: local, secret: given })
  if (secret !== undefined) {
    const log = await Cipherlog.fromSecret(secret, ofConnection)
    try {
      const label = await labelOf(log)
      const binding = { schema: checked, grants: declared ?? checked.clients.get(label) ?? everything, warn }
      await requireNeeds(log, binding)
      return bindSchema(log, binding)
    } catch (error) {
      await log.close()
      throw error
    }
  }
  if (process.env['NODE_ENV'] === 'production' && allowLocalInProduction !== true) {
    const remedy = temporary
      ? 'Leave out the option temporary'
      : 'Set CIPHERLOG_SECRET to the line that `cipherlog apply FILE --secret CLIENT` prints'
    throw new CipherlogError(
      'ERR_SECRET',
      `NODE_ENV is production, so no local cluster is opened. ${remedy}, or give the option allowLocalInProduction.`,
    )
  }
  const { openLocally } = await import('./open-locally.ts')
  const { log, release } = await openLocally({ schema, checked, folder, as, ofOwner, ofConnection, warn })
  return bindSchema(log, { schema: checked, grants: declared ?? everything, warn, release })
}

/** A first start is no cause for alarm, so it gets a plain line. */
function printWarning(warning: Warning): void {
  if (warning.code === 'cluster-created') console.error(`Cipherlog: ${warning.message}`)
  else emitUnlessInfo(warning)
}

/** @throws PolicyError `ERR_POLICY_CLIENT`, `ERR_POLICY_REVOKED` */
async function labelOf({ identity, view }: Cipherlog): Promise<string> {
  if (identity === undefined)
    throw new CipherlogError(
      'ERR_SECRET',
      'The secret must hold the key of one client; create it with `cipherlog apply FILE --secret CLIENT`.',
    )
  await checkMayWrite(identity, view)
  return view.current.registry.client(identity.client)!.label ?? ''
}
