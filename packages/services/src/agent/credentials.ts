/** The agent's connection settings. They are plain data, so that the process of its SQL view can get them too. */
import { Cipherlog } from '@cipherlog/client'
import { readProfile } from '@cipherlog/client/profile'
import { dialOf } from '@cipherlog/cluster/connect'
import type { AgentOptions } from './agent.ts'

export type Credentials = { readonly secret: string } | { readonly directory: string; readonly passphrase: string }

export async function connectorOf(credentials: Credentials): Promise<AgentOptions['connect']> {
  if ('secret' in credentials) return (options) => Cipherlog.fromSecret(credentials.secret, options)
  const { directory, passphrase } = credentials
  const dial = await dialOf(await readProfile(directory))
  // The command has chosen this folder, and has given the warnings.
  return ({ admitValue }) => Cipherlog.open(directory, { admitValue, passphrase, dial, onWarning: () => undefined })
}
