import { X509Certificate } from 'node:crypto'
import { once } from 'node:events'
import {
  connect as connectHttp2,
  constants,
  type ClientHttp2Session,
  type IncomingHttpHeaders,
  type IncomingHttpStatusHeader,
} from 'node:http2'
import { connect } from 'node:tls'
import { Code, type Client } from '@connectrpc/connect'
import { createAsyncIterable } from '@connectrpc/connect/protocol'
import { fromConnectError, type CipherlogService, type StoredLeaf } from '@cipherlog/api'
import { utf8 } from '@cipherlog/core'
import { eventually } from '@cipherlog/testkit/eventually'
import { afterEach, describe, expect, it, vi } from 'vitest'
import {
  browser,
  closeAll,
  codeOf,
  json,
  pinned,
  PlainNode,
  service,
  start,
} from '../../../../packages/server/src/host/api/http.fixture.ts'
import { connectionLimit } from '../../../../packages/server/src/host/api/http.ts'
import { createLogger } from '../../../../packages/server/src/host/telemetry/logging.ts'
import { peerTlsKey } from '../../../../packages/server/src/host/net/tls.ts'

afterEach(closeAll)

describe('API server', () => {
  it('speaks JSON over HTTP/1.1, by POST and for reads by GET', async () => {
    const { http } = await start()
    const posted = await http(`${service}/Status`, { ...json, body: '{}' })
    expect(posted.status).toBe(200)
    expect(JSON.parse(posted.text)).toMatchObject({
      origin: 'example.org/log/0011/00/0',
      term: '3',
      peers: [{ matchIndex: '9', connected: true }],
    })
    const got = await http(`${service}/GetLeaf?connect=v1&encoding=json&message=${encodeURIComponent('{"leaf":"2"}')}`)
    expect([got.status, JSON.parse(got.text)]).toEqual([
      200,
      { record: 'cg==', signed: 'cw==', body: 'Yg==', wraps: 'dw==' },
    ])
    // It may be for this reader alone.
    expect(got.headers['cache-control']).toBe('no-store')
  })

  it('gives the same answers over Connect (HTTP/2, HTTP/1.1), gRPC and gRPC-Web', async () => {
    const { client, client1, grpc, grpcWeb } = await start()
    const key = (last: number) => new Uint8Array(32).fill(last, 31)
    const callAll = async (api: Client<typeof CipherlogService>) => ({
      propose: await api.propose({ kind: 3, signed: utf8('abc'), body: utf8('de'), receipt: true, tag: 9n }),
      status: await api.status({}),
      statusWithUses: await api.status({ keyUses: true }),
      events: await api.getKeyEvents({ from: 3n, max: 5_000 }),
      checkpoint: await api.getCheckpoint({}),
      receipt: await api.getReceipt({ leaf: 4n, waitMs: 99_999_999 }),
      leaf: await api.getLeaf({ leaf: 4n }),
      value: await api.getValue({ namespace: 'n', key: new Uint8Array([1]), linearizable: true }),
      noValue: await api.getValue({ namespace: 'n', key: new Uint8Array([2]) }),
      values: await api.getValues({ namespace: 'n', keys: [1, 2, 1, 1, 1].map((first) => Uint8Array.of(first)) }),
      list: await api.listValues({ namespace: 'n' }),
      endOfList: await api.listValues({ namespace: 'n', after: utf8('next'), max: 1 }),
      history: await api.getHistory({ namespace: 'n', key: Uint8Array.of(1) }),
      endOfHistory: await api.getHistory({ namespace: 'n', key: Uint8Array.of(1), before: { leaf: 3n }, max: 1 }),
      cell: await api.getCell({ namespace: 'n' }),
      noCell: await api.getCell({ namespace: 'n', key: new Uint8Array([1]) }),
      cells: await api.listCells({ namespace: 'n' }),
      endOfCells: await api.listCells({ namespace: 'n', after: utf8('k'), max: 1 }),
      envelope: await api.getEnvelope({ id: new Uint8Array(32) }),
      session: await api.getSession({ client: new Uint8Array(16).fill(6) }),
      answered: await api.getSession({ client: new Uint8Array(16), session: 4n }),
      command: await api.findCommand({
        client: new Uint8Array(16).fill(2),
        namespace: 'usage',
        idempotencyKey: key(1),
      }),
      noCommand: await api.findCommand({ client: new Uint8Array(16), namespace: 'usage', idempotencyKey: key(0) }),
      notFound: await codeOf(api.getLeaf({ leaf: 7n })),
      notLeader: await codeOf(api.propose({ kind: 1, signed: utf8('not leader') })),
      refused: await codeOf(api.propose({ kind: 1, signed: utf8('gap') })),
    })
    const first = await callAll(client)
    expect(first).toMatchObject({
      propose: { tag: 9n, outcome: { case: 'answer', value: { applied: utf8('3 2'), duplicate: true } } },
      status: { logTime: 1_700_000_000_000n, leaderId: '', peers: [{ matchIndex: 9n }], keyUses: [] },
      statusWithUses: { keyUses: [{ keyEpoch: 1, entries: 5n, bytes: 6n }] },
      events: { signed: [utf8('3 1000')] },
      checkpoint: { checkpoint: 'note\n', proof: [utf8('p')] },
      receipt: { receipt: utf8('4 30000') },
      leaf: { wraps: utf8('w') },
      value: { found: true, leaf: 5n, command: 2, signed: utf8('true'), appliedLeafCount: 7n },
      noValue: { found: false, appliedLeafCount: 7n },
      values: {
        found: {
          checkpoints: ['note'],
          leaves: [{ generation: 1n, leaf: 5n, checkpoint: 1, proof: new Uint8Array(64).fill(2, 32).fill(1, 0, 32) }],
          commands: [
            { leaf: 0, command: 0, key: 0, ciphertext: utf8('c0') },
            { leaf: 0, command: 2, key: 2, ciphertext: utf8('c2') },
          ],
        },
        answered: 3,
        appliedLeafCount: 7n,
      },
      list: { found: { leaves: [{}], commands: [{}, {}, {}] }, next: utf8('next') },
      endOfList: { found: { commands: [{ ciphertext: utf8('c0') }] }, next: new Uint8Array(0) },
      history: { found: { commands: [{}, {}] }, next: { generation: 1n, leaf: 3n, command: 4 } },
      endOfHistory: { found: { commands: [{}] }, appliedLeafCount: 7n },
      cell: { found: true, cellProof: utf8('c') },
      noCell: { found: false },
      cells: {
        cells: [
          { key: utf8('k0'), names: [] },
          { key: utf8('k1'), names: [utf8('n')] },
        ],
        more: true,
      },
      endOfCells: { cells: [{}], more: false, appliedLeafCount: 7n },
      envelope: { fixed: new Uint8Array(32) },
      session: { highWaterMark: 6n, open: [{ number: 4n, lastSequence: 2n }], lastAnswer: new Uint8Array(0) },
      answered: { lastAnswer: utf8('last of 4') },
      command: { found: true, generation: 2n, leaf: 5n, command: 3 },
      noCommand: { found: false },
      notFound: 'ERR_NOT_FOUND',
      notLeader: 'ERR_NOT_LEADER',
      refused: 'ERR_SEQUENCE_GAP',
    })
    for (const api of [client1, grpc, grpcWeb]) expect(await callAll(api)).toEqual(first)
  })

  it.each([
    ['a kind that is none', { kind: 5, signed: utf8('a') }],
    ['nothing signed', { kind: 3 }],
    ['a body where none belongs', { kind: 1, signed: utf8('a'), body: utf8('b') }],
    ['something signed above the limit', { kind: 3, signed: new Uint8Array(1_048_576 + 4097) }],
    ['bodies above the limit', { kind: 3, signed: utf8('a'), body: new Uint8Array(8_388_609) }],
  ])('refuses a proposal with %s', async (_what, request) => {
    const { client } = await start()
    expect(await codeOf(client.propose(request))).toBe('ERR_REQUEST_INVALID')
  })

  it('refuses reads with ids, keys, names or numbers of impossible size', async () => {
    const { client } = await start()
    const codes = await Promise.all([
      codeOf(client.getEnvelope({ id: new Uint8Array(31) })),
      ...[[], [2n ** 53n], Array.from({ length: 257 }, () => 1n)].map((leaves) =>
        codeOf(client.confirmLeaves({ leaves })),
      ),
      ...[[], [new Uint8Array(31)], Array.from({ length: 257 }, () => new Uint8Array(32))].map((ids) =>
        codeOf(client.getEnvelopes({ namespace: 'n', ids })),
      ),
      codeOf(client.getSession({ client: new Uint8Array(17) })),
      codeOf(client.getSession({ client: new Uint8Array(16), session: 2n ** 53n })),
      codeOf(client.findCommand({ client: new Uint8Array(16), namespace: 'n', idempotencyKey: new Uint8Array(31) })),
      codeOf(client.findCommand({ client: new Uint8Array(16), idempotencyKey: new Uint8Array(32) })),
      codeOf(client.findLeaves({ namespaces: [''] })),
      codeOf(client.findLeaves({ namespaces: new Array<string>(257).fill('n') })),
      codeOf(client.findLeaves({ endLeaf: 2n ** 53n })),
      codeOf(client.getValue({ namespace: 'n' })),
      codeOf(client.getValue({ namespace: '', key: new Uint8Array(1) })),
      codeOf(client.getValues({ namespace: 'n' })),
      codeOf(client.getValues({ namespace: 'n', keys: new Array<Uint8Array>(257).fill(new Uint8Array(1)) })),
      codeOf(client.getValues({ namespace: 'n', keys: [new Uint8Array(1), new Uint8Array(513)] })),
      codeOf(client.listValues({ namespace: '' })),
      codeOf(client.listValues({ namespace: 'n', knownLeaves: new Array<number>(16_385).fill(1) })),
      codeOf(client.listValues({ namespace: 'n', wholeLeaves: new Array<number>(2 * 16_385).fill(1) })),
      codeOf(client.listValues({ namespace: 'n', wholeLeaves: [1] })),
      codeOf(client.listValues({ namespace: 'n', end: new Uint8Array(513) })),
      codeOf(client.getHistory({ namespace: 'n' })),
      ...[
        { nonce: new Uint8Array(15) },
        { namespace: '' },
        { keys: new Array<Uint8Array>(257).fill(new Uint8Array(1)) },
        { keys: [new Uint8Array(0)] },
        { keys: [new Uint8Array(1)], max: 1 },
        { prefix: new Uint8Array(513) },
        { after: new Uint8Array(513) },
      ].map((wrong) => codeOf(client.confirmValues({ nonce: new Uint8Array(16), namespace: 'n', ...wrong }))),
      codeOf(client.getHistory({ namespace: 'n', key: new Uint8Array(1), before: { leaf: 2n ** 53n } })),
      codeOf(client.listValues({ namespace: 'n', after: new Uint8Array(513) })),
      codeOf(client.listCells({ namespace: 'n', after: new Uint8Array(513) })),
      codeOf(client.getCell({ namespace: 'n'.repeat(129) })),
      codeOf(client.getLeaf({ leaf: 2n ** 53n })),
      ...[
        { namespaces: [''] },
        { namespaces: new Array<string>(257).fill('n') },
        { commands: [256] },
        { commands: new Array<number>(257).fill(0) },
        { selection: {} },
        { namespaces: ['n'], selection: { partition: new Uint8Array(15) } },
      ].flatMap((bodies) => [
        codeOf(client.getLeaf({ bodies })),
        codeOf(client.watch({ bodies })[Symbol.asyncIterator]().next()),
      ]),
    ])
    expect(new Set(codes)).toEqual(new Set(['ERR_REQUEST_INVALID']))
  })

  it('accepts a message with the largest bundle, and refuses one above the message limit', async () => {
    const { client } = await start()
    const body = new Uint8Array(8_388_608)
    const { outcome } = await client.propose({ kind: 3, signed: new Uint8Array(1_048_576), body })
    expect(outcome.value).toMatchObject({ applied: utf8('1048576 8388608') })
    const tooLarge = client.propose({ kind: 3, signed: new Uint8Array(2_200_000), body })
    expect(await codeOf(tooLarge)).toBe('ERR_REQUEST_TOO_LARGE')
  })

  it('refuses large JSON requests and responses, because their base64 would block the server', async () => {
    const { client, http, node } = await start()
    const propose = (bytes: number) => {
      const signed = Buffer.alloc(bytes).toString('base64')
      return http(`${service}/Propose`, { ...json, body: JSON.stringify({ kind: 3, signed }) })
    }
    expect([(await propose(196_000)).status, (await propose(197_000)).status]).toEqual([200, 429])
    const leaf = () => http(`${service}/GetLeaf`, { ...json, body: '{}' })
    node.body = new Uint8Array(262_000)
    expect((await leaf()).status).toBe(200)
    node.body = new Uint8Array(263_000)
    const refused = await leaf()
    expect([refused.status, refused.text.includes('in binary instead of JSON')]).toEqual([400, true])
    const query = 'connect=v1&message=%7B%7D&encoding=json&encoding=proto'
    expect((await http(`${service}/GetLeaf?${query}`)).status).toBe(400)
    expect((await client.getLeaf({})).body).toHaveLength(263_000)
  })

  it('returns as many key events as fit in one answer, and at least one', async () => {
    const { client, http, node } = await start()
    node.events = Array.from({ length: 12 }, () => new Uint8Array(1_000_000))
    expect((await client.getKeyEvents({})).signed).toHaveLength(10)
    node.events = [120_000, 120_000, 120_000, 1].map((bytes) => new Uint8Array(bytes))
    const { text } = await http(`${service}/GetKeyEvents`, { ...json, body: '{}' })
    expect((JSON.parse(text) as { signed: string[] }).signed).toHaveLength(2)
  })

  it('logs internal errors without revealing them to clients', async () => {
    const lines: string[] = []
    const logger = createLogger({
      level: 'error',
      pretty: false,
      destination: { write: (line) => void lines.push(line) },
    })
    const { http } = await start({ logger })
    const body = JSON.stringify({ kind: 1, signed: Buffer.from('bug').toString('base64') })
    const { status, text } = await http(`${service}/Propose`, { ...json, body })
    expect([status, text.includes('secret'), text.includes('"code":"internal"')]).toEqual([500, false, true])
    expect(lines.join('')).toContain('secret of /var/lib')
  })

  it('answers 415 to a wrong or missing content type, and names the expected one', async () => {
    const { http } = await start()
    const post = (method: string, headers: Record<string, string>) =>
      http(`${service}/${method}`, { method: 'POST', headers, body: '{}' })
    for (const answer of [
      await post('Status', { 'content-type': 'text/html' }),
      await post('Status', {}),
      await post('Watch', json.headers),
      await http(`${service}/GetLeaf`),
    ]) {
      expect([answer.status, answer.headers['accept-post']]).toEqual([415, expect.stringContaining('application/json')])
      expect(answer.text).toContain('content-type')
    }
  })

  it.each([
    ['Status', '{"verbose":true}', 'verbose'],
    ['GetKeyEvents', '{"From":"1"}', 'From'],
    ['GetValue', '{"namespace":"n","key":"AQ==","linearisable":true}', 'linearisable'],
    ['Propose', '{"kind":3,"signed":"AQ==","body ":"AQ=="}', 'body '],
  ])('refuses JSON for %s with a field that it does not know, and names it', async (method, body, field) => {
    const { http } = await start()
    const { status, text } = await http(`${service}/${method}`, { ...json, body })
    expect([status, (JSON.parse(text) as { message: string }).message]).toEqual([400, expect.stringContaining(field)])
  })

  it('accepts both protobuf spellings of a JSON field name', async () => {
    const { http } = await start()
    for (const body of ['{"leaf":"4","waitMs":9}', '{"leaf":4,"wait_ms":9}']) {
      const { text } = await http(`${service}/GetReceipt`, { ...json, body })
      expect(JSON.parse(text)).toEqual({ receipt: Buffer.from('4 9').toString('base64') })
    }
  })

  it('answers 404 to an unknown call, which gRPC and Connect treat as unimplemented', async () => {
    const { http, client, grpc } = await start()
    for (const path of [
      '/nothing',
      '/grpc.reflection.v1.ServerReflection/ServerReflectionInfo',
      `${service}/Nothing`,
    ]) {
      expect((await http(path, { ...json, body: '{}' })).status, path).toBe(404)
      expect((await http(path)).status, path).toBe(404)
    }
    expect(await codeOf(client.status({}))).toBe('no error')
    expect(await codeOf(grpc.status({}))).toBe('no error')
  })

  it('refuses compressed requests, to rule out decompression bombs', async () => {
    const { http } = await start()
    const headers = { ...json.headers, 'content-encoding': 'gzip' }
    expect((await http(`${service}/Status`, { ...json, headers, body: '{}' })).status).toBe(501)
  })

  it('survives a Host header that is not a host', async () => {
    const { http } = await start()
    const headers = { ...json.headers, host: '[' }
    expect((await http(`${service}/Status`, { ...json, headers, body: '{}' })).status).toBe(400)
    expect((await http('/healthz')).text).toBe('ok\n')
  })

  it('survives an aborted request', async () => {
    const { address, http } = await start()
    const socket = connect({ ...address, rejectUnauthorized: false })
    await once(socket, 'secureConnect')
    socket.write(
      `POST ${service}/Propose HTTP/1.1\r\nhost: a\r\ncontent-type: application/proto\r\ncontent-length: 99\r\n\r\nab`,
    )
    await new Promise((resolve) => setTimeout(resolve, 20))
    socket.destroy()
    expect((await http('/healthz')).status).toBe(200)
  })

  it('allows one pipelined HTTP/1.1 request, and disconnects a client that sends more', async () => {
    const { address, node } = await start()
    const open = async () => {
      const socket = connect({ ...address, rejectUnauthorized: false })
      await once(socket, 'secureConnect')
      return socket
    }
    const health = 'GET /healthz HTTP/1.1\r\nhost: a\r\n\r\n'
    const patient = await open()
    let text = ''
    patient.on('data', (chunk: Buffer) => (text += chunk.toString()))
    for (let answers = 2; answers <= 6; answers += 2) {
      patient.write(health.repeat(2))
      await eventually(() => expect(text.split('200 OK')).toHaveLength(answers + 1))
    }
    patient.destroy()

    const envelope = '\0\0\0\0\0'
    const watch = `POST ${service}/Watch HTTP/1.1\r\nhost: a\r\ncontent-type: application/connect+proto\r\ncontent-length: 5\r\n\r\n${envelope}`
    const greedy = await open()
    greedy.on('error', () => {})
    greedy.write(watch)
    await eventually(() => expect(node.watching).toHaveLength(1))
    greedy.write(watch.repeat(2))
    await once(greedy.resume(), 'close')
    await eventually(() => expect(node.watching[0]!.aborted).toBe(true))
    await new Promise((resolve) => setImmediate(resolve))
    expect(node.watching).toHaveLength(1)
  })

  it('limits the number of connections', async () => {
    const { address, http } = await start({ connectionsMax: 2 })
    const open = () => connect({ ...address, rejectUnauthorized: false })
    const first = open()
    await once(first, 'secureConnect')
    const second = open()
    await once(second, 'secureConnect')
    await expect(http('/healthz')).rejects.toThrow()
    second.destroy()
    await eventually(async () => expect((await http('/healthz')).status).toBe(200))
    first.destroy()
  })

  it('limits the number of calls across all connections', async () => {
    const { client, client1, node } = await start({ callsMax: 3 })
    const watch = async (api: Client<typeof CipherlogService>) => {
      for await (const _ of api.watch({ fromLeaf: 9n }));
    }
    for (let i = 0; i < 20; i++) await client.status({})
    const codes = [codeOf(watch(client)), codeOf(watch(client)), codeOf(watch(client1))]
    await eventually(() => expect(node.watching).toHaveLength(3))
    const fourth = codeOf(watch(client1))
    expect(await Promise.race([...codes, fourth])).not.toBe('no error')
    expect((await client.status({})).treeSize).toBe(7n)
  })

  it('refuses a watch while there is still room for other calls', async () => {
    const { client, grpc, node } = await start({ callsMax: 4 })
    const watch = (api = client) => api.watch({ fromLeaf: 9n })[Symbol.asyncIterator]().next().catch(fromConnectError)
    for (let i = 0; i < 3; i++) void watch()
    await eventually(() => expect(node.watching).toHaveLength(3))
    expect(await watch()).toMatchObject({ code: 'ERR_BUSY', details: { limit: 'watches' } })
    expect((await client.status({})).treeSize).toBe(7n)
    expect(await watch(grpc)).toMatchObject({ code: 'ERR_UNAVAILABLE' })
    expect(node.watching.filter(({ aborted }) => !aborted)).toHaveLength(3)
  })

  it('gives clients a quarter of the open files, within bounds', () => {
    expect([undefined, 4096, 16_384, 65_536].map(connectionLimit)).toEqual([1024, 1024, 4096, 8192])
  })

  it('serves health, readiness and metrics', async () => {
    const { http, node } = await start()
    expect((await http('/readyz')).status).toBe(200)
    node.isReady = false
    const unready = await http('/readyz')
    expect([unready.status, unready.text]).toEqual([503, '{"ok":false,"reasons":["no leader"]}'])
    const findings = await http('/findings')
    expect([findings.status, findings.headers['access-control-allow-origin']]).toEqual([200, '*'])
    expect(JSON.parse(findings.text)).toMatchObject({ peerId: expect.stringMatching(/./), findings: [] })
    const metrics = await http('/metrics')
    expect(metrics.headers['content-type']).toMatch(/^text\/plain; version=0\.0\.4/)
    expect(metrics.text).toContain('cipherlog_has_leader 0')
    const head = await http('/healthz', { method: 'HEAD' })
    expect([head.status, head.text]).toEqual([200, ''])
    const post = await http('/healthz', { method: 'POST' })
    expect([post.status, post.headers.allow]).toEqual([405, 'GET, HEAD, OPTIONS'])
  })

  it('allows requests from web pages of any origin', async () => {
    const { http } = await start()
    const preflight = await http(`${service}/Status`, { method: 'OPTIONS', headers: { origin: 'https://a.example' } })
    expect(preflight.status).toBe(204)
    expect(preflight.headers).toMatchObject({ 'access-control-allow-origin': '*', 'access-control-max-age': '7200' })
    expect(preflight.headers['access-control-allow-headers']).toContain('Connect-Protocol-Version')
    const answer = await http(`${service}/Status`, { ...json, body: '{}' })
    expect(answer.headers['access-control-allow-origin']).toBe('*')
    expect(answer.headers['access-control-expose-headers']).toContain('cipherlog-followed')
  })

  it('accepts proposals only from allowed origins and from non-browser clients', async () => {
    let allowed: string[] | undefined = []
    const { client, node } = await start({ allowedOrigins: () => allowed })
    const propose = vi.spyOn(node, 'propose')
    const proposal = { kind: 3, signed: Uint8Array.of(1) }
    const from = (origin: string) => ({ headers: { origin } })
    const refusalOf = (origin: string) => client.propose(proposal, from(origin)).catch(fromConnectError)
    expect(await refusalOf('https://a.example')).toMatchObject({ name: 'RefusedError', code: 'ERR_ORIGIN' })
    allowed = ['https://a.example']
    for (const origin of ['https://a.example.org', 'http://a.example', 'null']) {
      expect(await refusalOf(origin)).toMatchObject({ code: 'ERR_ORIGIN' })
    }
    const streamed = client.proposeStream(createAsyncIterable([proposal]), from('https://b.example'))
    await expect(streamed[Symbol.asyncIterator]().next()).rejects.toMatchObject({ code: Code.PermissionDenied })
    expect(propose).not.toHaveBeenCalled()

    await client.propose(proposal, from('https://a.example'))
    await client.propose(proposal)
    allowed = ['*']
    await client.propose(proposal, from('https://b.example'))
    // Pages could write to earlier versions, which have no such setting.
    allowed = undefined
    await client.propose(proposal, from('https://b.example'))
    expect(propose).toHaveBeenCalledTimes(4)
  })

  it('serves the trail with ranges, over HTTP/1.1', async () => {
    const { http } = await start()
    const whole = await http('/trail/tile/bundle/000')
    expect([whole.status, whole.text.length]).toEqual([200, 1_000_000])
    const part = await http('/trail/tile/bundle/000', { headers: { range: 'bytes=999995-' } })
    expect([part.status, part.text, part.headers['content-range']]).toEqual([
      206,
      '56789',
      'bytes 999995-999999/1000000',
    ])
    const head = await http('/trail/tile/bundle/000', { method: 'HEAD' })
    expect([head.headers['content-length'], head.text]).toEqual(['1000000', ''])
    const headOfPart = await http('/trail/tile/bundle/000', { method: 'HEAD', headers: { range: 'bytes=0-9' } })
    expect([headOfPart.status, headOfPart.headers['content-length']]).toEqual([200, '1000000'])
    for (const path of ['/trail/', '/trail/..%2f..%2fkeys', '/trail/tile/body/000']) {
      expect((await http(path)).status, path).toBe(404)
    }
  })

  it('presents the pinned key to Ed25519 clients, and a P-256 key to browsers', async () => {
    const { address } = await start()
    const options = { ...address, rejectUnauthorized: false }
    const pinning = connect({ ...options, sigalgs: 'ed25519' })
    await once(pinning, 'secureConnect')
    expect(peerTlsKey(pinning)).toEqual(pinned.publicKey)
    const browsing = connect({ ...options, sigalgs: 'ecdsa_secp256r1_sha256' })
    await once(browsing, 'secureConnect')
    expect(browsing.getPeerX509Certificate()!.fingerprint256).toBe(
      new X509Certificate(browser.certificate).fingerprint256,
    )
    pinning.destroy()
    browsing.destroy()
  })

  it('fails with a typed error if the address is in use', async () => {
    const { address } = await start()
    await expect(start({ listen: address })).rejects.toMatchObject({ code: 'ERR_LISTEN_ADDRESS_IN_USE' })
  })

  it('refuses requests as busy while its byte budget is used up, and accepts them again later', async () => {
    const { client, node } = await start({ requestBytesMax: 100_000 })
    const hanging = client.propose({ kind: 3, signed: utf8('hang'), body: new Uint8Array(40_000) })
    await eventually(() => expect(node.hanging).toHaveLength(1))
    const large = () => client.propose({ kind: 3, signed: utf8('a'), body: new Uint8Array(60_000) })
    expect(await codeOf(large())).toBe('ERR_BUSY')
    node.hanging[0]!({ applied: utf8('done'), duplicate: false })
    await hanging
    for (let i = 0; i < 5; i++) expect(await codeOf(large())).toBe('no error')
    expect(await codeOf(client.propose({ kind: 3, signed: utf8('a'), body: new Uint8Array(100_001) }))).toBe('ERR_BUSY')
  })
})

describe('API server, with clients that do not read', () => {
  const leaf = `${service}/GetLeaf?connect=v1&encoding=proto&message=`
  const sessions: ClientHttp2Session[] = []
  afterEach(() => {
    for (const session of sessions.splice(0)) session.destroy()
  })

  /** A client that takes no byte of an answer until it `reads`. */
  function unreading(port: number) {
    const settings = { initialWindowSize: 0 }
    const session = connectHttp2(`https://127.0.0.1:${port}`, { rejectUnauthorized: false, settings })
    sessions.push(session)
    return {
      async ask(path: string) {
        const stream = session.request({ ':path': path })
        const [headers] = (await once(stream, 'response')) as [IncomingHttpHeaders & IncomingHttpStatusHeader]
        return { status: headers[':status'], stream }
      },
      reads: (bytes = 1_000_000) => session.settings({ initialWindowSize: bytes }),
    }
  }

  it.each([
    ['calls', leaf, 429],
    ['files of the trail', '/trail/tile/bundle/000', 503],
  ])('refuses more %s on a connection that has used its share, until the client reads', async (_what, path, busy) => {
    const { address, node } = await start({ answerLimits: { bytesMax: 9_000_000, connectionBytesMax: 600_000 } })
    node.body = new Uint8Array(262_144)
    const { ask, reads } = unreading(address.port)
    const first = await ask(path)
    const second = await ask(path)
    expect([first.status, second.status, (await ask(path)).status]).toEqual([200, 200, busy])
    expect((await unreading(address.port).ask(path)).status).toBe(200)
    reads()
    for (const { stream } of [first, second]) await once(stream.resume(), 'end')
    expect((await ask(path)).status).toBe(200)
  })

  // Reported elsewhere: slow watchers filled the memory of their server.
  // https://github.com/etcd-io/etcd/issues/16839
  it('disconnects the longest-stalled client when its buffers are full', async () => {
    const { address, client, node } = await start({
      answerLimits: { bytesMax: 1_000_000, connectionBytesMax: 600_000 },
    })
    node.body = new Uint8Array(300_000)
    const slow = unreading(address.port)
    const slowly = await slow.ask(leaf)
    const first = await unreading(address.port).ask(leaf)
    slow.reads(100_000)
    let read = 0
    slowly.stream.on('data', (chunk: Uint8Array) => {
      read += chunk.length
      if (read > 65_536) slowly.stream.pause()
    })
    await eventually(() => expect(read).toBeGreaterThan(65_536))
    const second = await unreading(address.port).ask(leaf)
    for (let i = 0; i < 3; i++) expect((await client.getLeaf({})).body).toHaveLength(300_000)
    await eventually(() => expect(first.stream.rstCode).toBe(constants.NGHTTP2_CANCEL))
    expect([slowly.stream.closed, second.stream.closed]).toEqual([false, false])
    slow.reads()
    slowly.stream.removeAllListeners('data').resume()
    await once(slowly.stream, 'end')
  })

  it('counts only the bytes in flight of a watch, not those already sent', async () => {
    const { client, node } = await start({ answerLimits: { bytesMax: 500_000, connectionBytesMax: 400_000 } })
    node.body = new Uint8Array(300_000)
    let leaves = 0
    for await (const _ of client.watch({})) if (++leaves === 7) break
    expect(leaves).toBe(7)
  })

  it('holds no memory for a client that left before its answer was ready', async () => {
    const { client, node } = await start({ answerLimits: { bytesMax: 500_000, connectionBytesMax: 400_000 } })
    for (let i = 0; i < 3; i++) {
      let answer = (_leaf: StoredLeaf): void => {}
      node.leaf = () => new Promise((resolve) => (answer = resolve))
      const abort = new AbortController()
      const code = codeOf(client.getLeaf({}, { signal: abort.signal }))
      await eventually(() => expect(answer.length).toBe(1))
      abort.abort()
      expect(await code).toBe('ERR_CANCELED')
      await client.status({})
      const nothing = new Uint8Array(0)
      answer({ record: nothing, signed: nothing, body: new Uint8Array(300_000), wraps: nothing })
    }
    node.leaf = PlainNode.prototype.leaf
    node.body = new Uint8Array(300_000)
    expect((await client.getLeaf({})).body).toHaveLength(300_000)
  })
})

describe('API server, streams', () => {
  it('answers many proposals in flight on one stream by their tags', async () => {
    const { client, node } = await start()
    async function* requests() {
      yield { kind: 3, signed: utf8('hang'), tag: 1n }
      for (let i = 2n; i <= 200n; i++) yield { kind: 3, signed: utf8('ok'), tag: i }
      yield { kind: 3, signed: utf8('gap'), tag: 201n }
    }
    const tags: bigint[] = []
    for await (const { tag, outcome } of client.proposeStream(requests())) {
      tags.push(tag)
      expect(outcome.case).toBe(tag === 201n ? 'error' : 'answer')
      if (tags.length === 200) node.hanging[0]!({ applied: utf8('late'), duplicate: false })
    }
    expect(tags.at(-1)).toBe(1n)
    expect(new Set(tags).size).toBe(201)
  })

  it('answers on gRPC streams too, while the client keeps sending', async () => {
    const { grpc } = await start()
    let next = (_request: { kind: number; signed: Uint8Array; tag: bigint }): void => {}
    async function* requests() {
      yield { kind: 3, signed: utf8('a'), tag: 1n }
      yield await new Promise<{ kind: number; signed: Uint8Array; tag: bigint }>((resolve) => (next = resolve))
    }
    const tags: bigint[] = []
    for await (const { tag } of grpc.proposeStream(requests())) {
      tags.push(tag)
      if (tag === 1n) next({ kind: 3, signed: utf8('b'), tag: 2n })
    }
    expect(tags).toEqual([1n, 2n])
  })

  it('counts the bytes of a long stream only while they are in flight', async () => {
    const { client } = await start({ requestBytesMax: 300_000 })
    async function* requests() {
      for (let tag = 1n; tag <= 40n; tag++) {
        yield { kind: 3, signed: utf8('a'), body: new Uint8Array(30_000), tag }
        await new Promise((resolve) => setTimeout(resolve, 1))
      }
    }
    let answered = 0
    for await (const { outcome } of client.proposeStream(requests())) if (outcome.case === 'answer') answered++
    expect(answered).toBe(40)
  })

  it('refuses a two-way stream over HTTP/1.1 with 505', async () => {
    const { http } = await start()
    const headers = { 'content-type': 'application/connect+proto' }
    expect((await http(`${service}/ProposeStream`, { method: 'POST', headers })).status).toBe(505)
  })

  it('streams a watch from a given leaf, and stops when the client disconnects', async () => {
    const { client, node } = await start()
    const leaves: bigint[] = []
    const abort = new AbortController()
    const watching = (async () => {
      for await (const { leaf } of client.watch({ fromLeaf: 4n }, { signal: abort.signal })) leaves.push(leaf)
    })()
    const code = codeOf(watching)
    await eventually(() => expect(leaves).toHaveLength(3))
    abort.abort()
    expect(await code).toBe('ERR_CANCELED')
    expect(leaves).toEqual([4n, 5n, 6n])
    await eventually(() => expect(node.watching[0]!.aborted).toBe(true))
  })

  it('accepts calls on a connection after many watches of large bodies were aborted on it', async () => {
    const { client, node } = await start()
    node.body = new Uint8Array(2_000_000)
    for (let i = 0; i < 20; i++) {
      const abort = new AbortController()
      const watching = (async () => {
        for await (const _ of client.watch({}, { signal: abort.signal })) abort.abort()
      })()
      expect(await codeOf(watching)).toBe('ERR_CANCELED')
      expect(await codeOf(client.status({})), `call ${i}`).toBe('no error')
    }
  })

  it('never lets aborted streams fill a connection, and makes the client reconnect if they could', async () => {
    const { address } = await start()
    const settings = { initialWindowSize: 2 * 65_536 }
    const session = connectHttp2(`https://127.0.0.1:${address.port}`, { rejectUnauthorized: false, settings })
    // Their unsent pieces are more than a connection may hold. After 1,000 quick resets, nghttp2 would end it anyway.
    let left = 700
    for (; left > 0 && !session.closed; left--) {
      const stream = session.request({ ':path': '/trail/tile/bundle/000' })
      const answered = await once(stream, 'response').catch(() => undefined)
      if (answered === undefined) break
      // Unread, it fills its window; the next piece waits at the server.
      await new Promise((resolve) => setTimeout(resolve, 2))
      stream.close(constants.NGHTTP2_CANCEL)
      await once(stream.resume(), 'close')
    }
    if (left > 0) await eventually(() => expect(session.closed).toBe(true))
    session.destroy()
  })

  it('answers more large reads than may run at once', async () => {
    const { client, node } = await start()
    node.body = new Uint8Array(150_000)
    const codes = await Promise.all(Array.from({ length: 400 }, () => codeOf(client.getLeaf({}))))
    expect(new Set(codes)).toEqual(new Set(['no error']))
  })

  it('ends watches when it closes, with an error that tells clients to use another replica', async () => {
    const { client, server } = await start()
    const leaves: bigint[] = []
    const watched = (async () => {
      for await (const { leaf } of client.watch({ fromLeaf: 6n })) leaves.push(leaf)
    })()
    const code = codeOf(watched)
    await eventually(() => expect(leaves).toEqual([6n]))
    await server.close()
    expect(await code).toBe('ERR_UNAVAILABLE')
  })

  it('answers calls in flight before it closes', async () => {
    const { client, node, server } = await start({ closeMsMax: 5_000 })
    const proposed = client.propose({ kind: 3, signed: utf8('hang') })
    await eventually(() => expect(node.hanging).toHaveLength(1))
    const closed = server.close()
    node.hanging[0]!({ applied: utf8('done'), duplicate: false })
    expect((await proposed).outcome.value).toMatchObject({ applied: utf8('done') })
    await closed
  })

  it('aborts calls that do not finish', async () => {
    const { client, node, server } = await start({ closeMsMax: 30 })
    const code = codeOf(client.propose({ kind: 3, signed: utf8('hang') }))
    await eventually(() => expect(node.hanging).toHaveLength(1))
    await server.close()
    expect(await code).not.toBe('no error')
  })
})
