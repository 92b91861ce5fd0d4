import { Code, ConnectError } from '@connectrpc/connect'
import { HealthCheckResponse_ServingStatus as ServingStatus } from '@cipherlog/api'
import { eventually } from '@cipherlog/testkit/eventually'
import { afterEach, describe, expect, it } from 'vitest'
import { closeAll, start } from './http.fixture.ts'

afterEach(closeAll)

const { SERVING, NOT_SERVING, SERVICE_UNKNOWN } = ServingStatus

describe('the health service', () => {
  it.each(['', 'cipherlog.v1.CipherlogService', 'grpc.health.v1.Health'])(
    'reports the same status for "%s" as /readyz',
    async (service) => {
      const { health, http, node } = await start()
      for (const [isReady, status, httpStatus] of [
        [true, SERVING, 200],
        [false, NOT_SERVING, 503],
      ] as const) {
        node.isReady = isReady
        expect((await health.check({ service })).status).toBe(status)
        expect((await http('/readyz')).status).toBe(httpStatus)
      }
    },
  )

  it('reports an unknown service as not found', async () => {
    const { health } = await start()
    const error = await health.check({ service: 'cipherlog.v1.ClusterService' }).catch(ConnectError.from)
    expect(error).toMatchObject({ code: Code.NotFound })
  })

  it('sends each change to watchers once, and keeps a watch of an unknown service open', async () => {
    const { health, node } = await start()
    const abort = new AbortController()
    const seen: number[] = []
    const watch = async (service: string): Promise<void> => {
      for await (const { status } of health.watch({ service }, { signal: abort.signal })) seen.push(status)
    }
    const watching = [watch(''), watch('none')].map((each) => expect(each).rejects.toThrow())
    await eventually(() => expect(new Set(seen)).toEqual(new Set([SERVING, SERVICE_UNKNOWN])))
    node.isReady = false
    await eventually(() => expect(seen.slice(2)).toEqual([NOT_SERVING]))
    node.isReady = true
    await eventually(() => expect(seen.slice(3)).toEqual([SERVING]))
    abort.abort()
    await Promise.all(watching)
  })

  it('tells watchers to use another replica when the server closes', async () => {
    const { health, server } = await start({ closeMsMax: 5_000 })
    const stream = health.watch({})[Symbol.asyncIterator]()
    expect(await stream.next()).toMatchObject({ value: { status: SERVING } })
    const next = stream.next().catch(ConnectError.from)
    await server.close()
    expect(await next).toMatchObject({ code: Code.Unavailable })
  })
})
