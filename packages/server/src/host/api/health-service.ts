/**
 * gRPC's health service (https://github.com/grpc/grpc/blob/master/doc/health-checking.md). It gives the answer of
 * `/readyz` to gRPC clients, load balancers and probes.
 */
import { Signal, systemClock } from '@cipherlog/core'
import { Code, ConnectError, type ServiceImpl } from '@connectrpc/connect'
import {
  CipherlogService,
  Health,
  HealthCheckResponse_ServingStatus as ServingStatus,
  toConnectError,
} from '@cipherlog/api'
import type { Readiness } from '../../node-api.ts'
import { replicaStopping } from './api-errors.ts'

/** Longest delay before a change is reported. */
const pollMs = 500

/** The empty name stands for the whole server. */
const services = new Set(['', CipherlogService.typeName, Health.typeName])

/** @param draining - aborted when the host stops: streams then end. */
export function createHealthService(ready: () => Readiness, draining: AbortSignal): ServiceImpl<typeof Health> {
  const statusOf = (service: string): ServingStatus => {
    if (!services.has(service)) return ServingStatus.SERVICE_UNKNOWN
    return ready().ok ? ServingStatus.SERVING : ServingStatus.NOT_SERVING
  }
  return {
    check({ service }) {
      const status = statusOf(service)
      if (status !== ServingStatus.SERVICE_UNKNOWN) return { status }
      throw new ConnectError('There is no such service here.', Code.NotFound)
    },
    async *watch({ service }, { signal }) {
      const over = AbortSignal.any([signal, draining])
      const pause = new Signal(systemClock)
      let reported: ServingStatus | undefined
      while (!over.aborted) {
        const status = statusOf(service)
        if (status !== reported) yield { status }
        reported = status
        await pause.wait(pollMs, over)
      }
      if (draining.aborted) throw toConnectError(replicaStopping())
    },
  }
}
