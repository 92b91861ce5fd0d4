/** The real transport with a function around each call, for tests that count requests or play a faulty replica. */
import type { Connection, Dial } from '@cipherlog/client'
import { nodeDial } from '../../packages/client/src/node/node-connection.ts'

export interface InterceptedCall {
  readonly address: string
  readonly method: keyof Connection
  readonly args: readonly unknown[]
}

/** @param send - makes the call, with other arguments if it gets any. */
export type Interceptor = (call: InterceptedCall, send: (args?: readonly unknown[]) => unknown) => unknown

export function interceptedDial(around: Interceptor): Dial {
  const wrap = (address: string, connection: Connection): Connection =>
    new Proxy(connection, {
      get(target, method: keyof Connection) {
        const member: unknown = target[method]
        if (method === 'inGroup') return (group: Uint8Array) => wrap(address, target.inGroup(group))
        if (typeof member !== 'function') return member
        return (...args: unknown[]) =>
          around({ address, method, args }, (sent = args) => Reflect.apply(member, target, sent))
      },
    })
  return (address, ...rest) => wrap(address, nodeDial({ kind: 'pinned' })(address, ...rest))
}
