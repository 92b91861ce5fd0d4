/** Sessions for commands about one keyset, which the user names as `keysetNamed` describes. */
import type { Cipherlog } from '@cipherlog/client'
import type { Operator } from '@cipherlog/operator'
import type { Context } from '../../session/context.ts'
import { changeAccess, withLog, withSidecarLog } from '../../session/session.ts'

export const keysetHelp = "a namespace that uses the keyset, or the keyset's label, id or id prefix"

/**
 * As {@link withLog}.
 * @param connect - connects in another way.
 * @returns the id of the keyset, and the result of `use`.
 */
export function withKeyset<T>(
  context: Context,
  name: string,
  use: (log: Cipherlog, keyset: Uint8Array) => Promise<T>,
  connect: typeof withLogOrSecret = withLog,
): Promise<[keyset: Uint8Array, result: T]> {
  return connect(context, async (log) => {
    const keyset = await findKeyset(log, name)
    return [keyset, await use(log, keyset)]
  })
}

/** For work that needs a second reader, which may be a service that runs from a secret. */
export function withLogOrSecret<T>(context: Context, use: (log: Cipherlog) => Promise<T>): Promise<T> {
  return withSidecarLog(context, use, withLog)
}

/** As {@link changeAccess}. @returns the id of the keyset, and the result of `change`. */
export function changeKeyset<T>(
  context: Context,
  name: string,
  change: (operator: Operator, keyset: Uint8Array, log: Cipherlog) => Promise<T>,
): Promise<[keyset: Uint8Array, result: T]> {
  return changeAccess(context, async (operator, log) => {
    const keyset = await findKeyset(log, name)
    return [keyset, await change(operator, keyset, log)]
  })
}

async function findKeyset({ view }: Cipherlog, name: string): Promise<Uint8Array> {
  const { keysetNamed } = await import('../../arguments/keysets.ts')
  return keysetNamed(view.current.registry, name)
}
