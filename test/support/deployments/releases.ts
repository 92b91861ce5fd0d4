/** Five releases of one service: a new required field, a rename, a new unique index, and a lost right. */
import type { Value } from '@cipherlog/client'
import { z } from 'zod'
import type { NamespaceSchema, Schema } from '../../../packages/app/src/index.ts'

export interface User {
  readonly visits: number
  readonly plan?: string
  readonly mail?: string
  readonly email?: string
}

export interface Release {
  readonly schema: Schema
  /** The record of a new user. */
  readonly create: (address: string) => User & Value
  /** The field from which it reads the address. */
  readonly address: 'mail' | 'email'
}

const [text, optional] = [z.string(), z.string().optional()]
const indexes = { email: { fields: ['email'], unique: true } }

function schemaOf(
  fields: z.ZodRawShape,
  more: Pick<NamespaceSchema, 'backfill' | 'indexes'>,
  granted = ['users', 'carts'],
): Schema {
  const value = z.object({ visits: z.number(), ...fields })
  return {
    namespaces: {
      users: { machine: 'kv', value, subject: ({ name }) => (name.startsWith('person') ? name : null), ...more },
      carts: { machine: 'kv' },
    },
    clients: { shop: { read: granted, write: granted, erase: true } },
  }
}

const withBoth = (mail: string) => ({ visits: 0, plan: 'free', mail, email: mail })

export const releases: readonly Release[] = [
  { schema: schemaOf({ mail: text }, {}), create: (mail) => ({ visits: 0, mail }), address: 'mail' },
  {
    schema: schemaOf({ mail: text, plan: optional }, { backfill: (user: User) => ({ plan: 'free', ...user }) }),
    create: (mail) => ({ visits: 0, plan: 'free', mail }),
    address: 'mail',
  },
  {
    schema: schemaOf(
      { mail: text, email: optional, plan: text },
      { backfill: (user: User) => ({ ...user, email: user.mail }) },
    ),
    create: withBoth,
    address: 'mail',
  },
  { schema: schemaOf({ mail: optional, email: text, plan: text }, { indexes }), create: withBoth, address: 'email' },
  {
    schema: schemaOf({ email: text, plan: text }, { indexes, backfill: ({ mail: _, ...user }: User) => user }, [
      'users',
    ]),
    create: (email) => ({ visits: 0, plan: 'free', email }),
    address: 'email',
  },
]

/** The schema of a release, whose process dies once its backfill has come to this many records. */
export function dying({ schema }: Release, records: number): Schema {
  const users = schema.namespaces['users']! as NamespaceSchema & { machine: 'kv' }
  const [checked, rewritten] = [new Set<unknown>(), new Set<unknown>()]
  const backfill = (user: User): unknown => {
    // The check has seen each old record once before.
    if (user.plan === undefined) (checked.has(user.mail) ? rewritten : checked).add(user.mail)
    if (rewritten.size === records) process.kill(process.pid, 'SIGKILL')
    return users.backfill!(user as never)
  }
  return { ...schema, namespaces: { ...schema.namespaces, users: { ...users, backfill } } }
}
