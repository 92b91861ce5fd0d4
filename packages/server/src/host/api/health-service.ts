/**
 * gRPC's health service (https://github.com/grpc/grpc/blob/master/doc/health-checking.md). It gives the answer of
 * `/readyz` to gRPC clients, load balancers and probes.
 */
import { create, type MessageShape } from '@bufbuild/protobuf'
import { Code, ConnectError, type ServiceImpl } from '@connectrpc/connect'
import {
  CipherlogService,
  Health,
  HealthCheckResponse_ServingStatus as ServingStatus,
  HealthCheckResponseSchema,
  toConnectError,
} from '@cipherlog/api'
import { type Readiness } from '../../node-api.ts'
import { replicaStopping } from './api-errors.ts'

/** Longest delay before a change is reported. */
const pollMs = 500

/** The empty name stands for the whole server. */
const services = new Set(['', CipherlogService.typeName, Health.typeName])

const answer = (status: ServingStatus): MessageShape<typeof HealthCheckResponseSchema> =>
  create(HealthCheckResponseSchema, { status })

/** @param draining - aborted when the host stops: streams then end. */
export function createHealthService(ready: () => Readiness, draining: AbortSignal): ServiceImpl<typeof Health> {
  const statusOf = (service: string): ServingStatus => {
    if (!services.has(service)) return ServingStatus.SERVICE_UNKNOWN
    return ready().ok ? ServingStatus.SERVING : ServingStatus.NOT_SERVING
  }
  return {
    check({ service }) {
      const status = statusOf(service)
      if (status !== ServingStatus.SERVICE_UNKNOWN) return answer(status)
      throw new ConnectError('There is no such service here.', Code.NotFound)
    },
    async *watch({ service }, { signal }) {
      const over = AbortSignal.any([signal, draining])
      let reported: ServingStatus | undefined
      while (!over.aborted) {
        const status = statusOf(service)
        if (status !== reported) yield answer(status)
        reported = status
        await pause(pollMs, over)
      }
      if (draining.aborted) throw toConnectError(replicaStopping())
    },
  }
}

/** Resolves after `ms`, or once `signal` aborts. */
function pause(ms: number, signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const done = (): void => {
      clearTimeout(timer)
      signal.removeEventListener('abort', done)
      resolve()
    }
    const timer = setTimeout(done, ms)
    signal.addEventListener('abort', done)
  })
}
