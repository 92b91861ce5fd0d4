/**
 * Deadlines that clients send with a call: `grpc-timeout`
 * (https://github.com/grpc/grpc/blob/master/doc/PROTOCOL-HTTP2.md) and `connect-timeout-ms`
 * (https://connectrpc.com/docs/protocol).
 *
 * A deadline tells how long the client waits. A replica accepts every deadline, but works on a call no longer than it
 * would without one.
 */
import type { IncomingHttpHeaders } from 'node:http'

/** Longest delay of a timer in Node. A timer with a longer delay ends at once. */
const timerMsMax = 2_147_483_647

const grpcUnitMs: Readonly<Record<string, number>> = { H: 3_600_000, M: 60_000, S: 1_000, m: 1, u: 0.001, n: 0.000_001 }

/**
 * Shortens deadlines above `msMax`, and removes those that are too long for a timer. Invalid headers are left for the
 * RPC library to refuse.
 * @param msMax - undefined: the call may take any time.
 */
export function boundDeadlines(headers: IncomingHttpHeaders, msMax: number | undefined): void {
  const [, grpc = '', unit = ''] = /^(\d{1,8})([HMSmun])$/.exec(String(headers['grpc-timeout'])) ?? []
  if (unit !== '') bound('grpc-timeout', Number(grpc) * grpcUnitMs[unit]!, 'm')
  const [connect] = /^\d{1,10}$/.exec(String(headers['connect-timeout-ms'])) ?? []
  if (connect !== undefined) bound('connect-timeout-ms', Number(connect), '')

  function bound(name: string, ms: number, suffix: string): void {
    if (msMax !== undefined && ms > msMax) headers[name] = `${msMax}${suffix}`
    else if (ms > timerMsMax) Reflect.deleteProperty(headers, name)
  }
}
