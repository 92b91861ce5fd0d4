/** `cipherlog agent` in front of a real node. */
import { hash, randomBytes } from 'node:crypto'
import { link, readdir, readFile, rename, stat, truncate, writeFile } from 'node:fs/promises'
import { connect } from 'node:net'
import { dirname, join } from 'node:path'
import { text } from 'node:stream/consumers'
import { run } from '@cipherlog/cli'
import { verifyDisclosure } from '@cipherlog/verify'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { testIo } from '../../../packages/cli/src/streams.fixture.ts'
import { answered, description, startAgent, type Sent, type TestAgent } from '../../support/agent.ts'
import { createKv, passphrase, startInProcess, type ProcessCluster } from '../../integration/processes.ts'

let cluster: ProcessCluster
let agent: TestAgent
let folder: string

async function cipherlog(...words: string[]): Promise<void> {
  const io = testIo({ CIPHERLOG_PASSPHRASE: passphrase })
  expect(await run(['--dir', cluster.directory, ...words], io), io.err()).toBe(0)
}

beforeAll(async () => {
  cluster = await startInProcess({ nodes: 1 })
  folder = dirname(cluster.directory)
  await createKv(cluster, 'shop/items')
  for (const [name, machine] of Object.entries({ orders: 'kv', events: 'log', sales: 'counter' })) {
    await cipherlog('namespaces', 'create', name, '--machine', machine)
  }
  await cipherlog(...'namespaces create usage --machine vector --length 2 --max-abs 9 --max-count 9'.split(' '))
  agent = await startAgent(cluster.directory, '--sql', 'orders', '--sql-search', 'orders.note')
})
afterAll(async () => {
  await agent?.stop()
  await cluster.close()
})

const items = '/v1/kv/shop%2Fitems'
const typed = (type: string, body: string | Uint8Array): Sent => ({ body, headers: { 'content-type': type } })
const failure = (status: number, code: string, words = '') => ({
  status,
  json: { error: { code, message: expect.stringContaining(words) as string } },
})

describe('the calls', () => {
  test('run a query that only reads', async () => {
    await agent.call('PUT', '/v1/kv/orders/queried?partition=sql', { body: { total: 7, note: 'Café crème' } })
    const sql = (query: string, ...parameters: unknown[]) =>
      agent.call('POST', '/v1/sql', { body: { query, parameters } })
    const { json } = await sql("select value->>'total' total from orders where partition = ?", 'sql')
    expect(json).toEqual({ rows: [{ total: 7 }] })
    const found = await agent.call('POST', '/v1/sql/search', { body: { table: 'orders', words: 'creme' } })
    expect(found.json).toMatchObject({ rows: [{ name: 'queried' }] })
    expect(await sql('delete from orders')).toMatchObject(failure(400, 'ERR_SQL', 'read-only'))
    expect(await sql('select ?', {})).toMatchObject(failure(400, 'ERR_AGENT_REQUEST', 'Parameter 1'))
  })

  test('store JSON, text and bytes as the SDK reads them, under any name', async () => {
    const kv = cluster.log.kv('shop/items')
    const bytes = new Uint8Array(randomBytes(100_000))
    await agent.call('PUT', `${items}/raw`, typed('application/octet-stream', bytes))
    await agent.call('PUT', `${items}/a/s%C3%B8ren%20+%3F`, typed('Text/Plain; charset=UTF-8', '=1+1\r\n'))
    await agent.call('PUT', `${items}/big`, { body: '\ufeff{"id": 9007199254740993}' })
    const values = await Promise.all(['raw', 'a/søren +?', 'big'].map(async (name) => (await kv.get(name))?.value))
    expect(values).toEqual([bytes, '=1+1\r\n', { id: 9007199254740993n }])

    const read = async (name: string, accept = '*/*') =>
      (await agent.call('GET', `${items}/${name}`, { headers: { accept } })).bytes
    expect((await read('raw?confirmed=true')).equals(bytes)).toBe(true)
    expect(String(await read('big'))).toBe('{"id":9007199254740993}\n')
    expect(String(await read('a/s%C3%B8ren%20+%3F', 'text/plain'))).toBe('=1+1\r\n')
  })

  test('count and erase a partition, which the command does not without consent', async () => {
    await agent.call('PUT', `${items}/a?partition=leaver`, { body: 1 })
    const io = testIo({ CIPHERLOG_PASSPHRASE: passphrase })
    const words = ['--dir', cluster.directory, ...'erase --whole-partition leaver --namespaces shop/items'.split(' ')]
    expect([await run(words, io), await run([...words, '--dry-run', '--json'], io)]).toEqual([2, 0])
    const counts = [{ namespace: 'shop/items', records: 1, uploads: 0 }]
    expect(JSON.parse(io.out())).toEqual({
      cluster: expect.stringMatching(/^[\da-f]{64}$/) as string,
      partition: 'leaver',
      counts,
      warnings: [expect.stringContaining('not named: events, orders')],
    })

    const body = { partition: 'leaver', namespaces: ['shop/items'] }
    const erase = (more = {}) => agent.call('POST', '/v1/partitions/erase', { body: { ...body, ...more } })
    expect((await erase({ partition: '' })).status).toBe(400)
    expect(await erase({ namespaces: ['shop/items', 'sales'] })).toMatchObject(
      failure(404, 'ERR_POLICY_NAMESPACE', 'counter'),
    )
    expect(await erase({ namespaces: ['shop/items', 'order'] })).toMatchObject(
      failure(404, 'ERR_POLICY_NAMESPACE', 'did you mean orders? Nothing was erased'),
    )
    expect((await agent.call('POST', '/v1/partitions/count', { body })).json).toEqual({ counts })
    const { json } = await erase()
    expect((await agent.call('GET', `${items}/a?partition=leaver`)).status).toBe(404)
    await cluster.log.untilErased(json['positions']!)
    const status = await agent.call('POST', '/v1/erasures/status', { body: json })
    expect(status.json).toMatchObject({ isDone: true, replicas: [{ statement: expect.any(String) as string }] })
  })

  test('erase a subject in the named namespaces', async () => {
    await agent.call('PUT', `${items}/a?subject=ann`, { body: 1 })
    const erase = (namespaces: string[]) =>
      agent.call('POST', '/v1/subjects/erase', { body: { subject: 'ann', namespaces } })
    expect(await erase(['sales'])).toMatchObject(failure(404, 'ERR_POLICY_NAMESPACE', 'Nothing was erased'))
    expect((await erase(['shop/items'])).json).toEqual({ positions: [expect.any(String)], namespaces: ['shop/items'] })
    expect((await agent.call('GET', `${items}/a`)).status).toBe(404)
  })

  test('the command claims no erasure in a forgotten namespace, or of a misspelt partition', async () => {
    await agent.call('PUT', `${items}/a?partition=mover`, { body: 1 })
    const erase = async (partition: string) => {
      const io = testIo({ CIPHERLOG_PASSPHRASE: passphrase })
      const line = `erase --whole-partition ${partition} --namespaces shop/items --yes --timeout 0s`
      expect(await run(['--dir', cluster.directory, ...line.split(' ')], io)).toBe(partition === 'mover' ? 0 : 1)
      return io.err()
    }
    expect(await erase('movre')).not.toContain('can no longer be read')
    expect(await erase('mover')).toMatch(/not named: events, orders\.\n.*in shop\/items can no longer be read\./s)
  })

  test('list values in pages, and delete them', async () => {
    for (const name of 'abc') await agent.call('PUT', `${items}/${name}?partition=p`, { body: [name] })
    await agent.call('DELETE', `${items}/b?partition=p`)
    const names: string[] = []
    for (let after = ''; ;) {
      const { json } = await agent.call('GET', `${items}?partition=p&limit=1${after}`)
      names.push(...(json['entries'] as unknown as { name: string }[]).map(({ name }) => name))
      if (json['next'] === undefined) break
      after = `&after=${encodeURIComponent(json['next'])}`
    }
    expect(names.sort()).toEqual(['a', 'c'])
    expect(await agent.call('GET', `${items}/b?partition=p`)).toMatchObject(failure(404, 'ERR_NOT_FOUND'))
  })

  test('support conditions and idempotency keys', async () => {
    const put = (headers: Record<string, string>) => agent.call('PUT', `${items}/lock`, { body: 1, headers })
    const { etag } = (await put({ 'if-none-match': '*' })).headers
    expect(await put({ 'if-none-match': '*' })).toMatchObject(failure(412, 'ERR_REJECTED_CHANGED'))
    expect((await agent.call('GET', `${items}/lock`)).headers.etag).toBe(etag)
    expect([(await put({ 'if-match': etag! })).status, (await put({ 'if-match': etag! })).status]).toEqual([200, 412])
    const [first, second] = [await put({ 'idempotency-key': 'job' }), await put({ 'idempotency-key': 'job' })]
    expect(second.json).toEqual({ ...first.json, duplicate: true })
  })

  test('apply all writes of a transaction or none', async () => {
    const { position } = (await agent.call('PUT', '/v1/kv/orders/stock', { body: 5 })).json
    const body = {
      conditions: [{ namespace: 'orders', name: 'stock', position }],
      writes: [
        { op: 'put', namespace: 'orders', name: 'stock', value: null },
        { op: 'put', namespace: 'shop/items', name: 'sold', bytes: 'AAH/' },
      ],
    }
    expect((await agent.call('POST', '/v1/transactions', { body })).json['writes']).toHaveLength(2)
    body.writes[1]!.bytes = 'AAAA'
    expect(await agent.call('POST', '/v1/transactions', { body })).toMatchObject(failure(412, 'ERR_REJECTED_CHANGED'))
    expect((await cluster.log.kv('shop/items').get('sold'))?.value).toEqual(Uint8Array.of(0, 1, 255))
  })

  test('return a receipt that the command verifies', async () => {
    const { json } = await agent.call('PUT', `${items}/proven?receipt=true`, { body: true })
    const receipt = json['receipt'] as unknown as { bytes: string; bundle: string; command: number }
    const [file, bundle] = [join(folder, 'receipt'), join(folder, 'bundle')]
    await writeFile(file, receipt.bytes, 'base64')
    await writeFile(bundle, receipt.bundle, 'base64')
    await cipherlog('receipt', 'verify', file, '--bundle', bundle, '--command', String(receipt.command))
  })

  test('add to sums and read them', async () => {
    for (const body of [3, 4]) await agent.call('POST', '/v1/counters/sales?cell=eu', { body })
    expect((await agent.call('GET', '/v1/counters/sales?cell=eu')).json).toMatchObject({ sum: 7, count: 2 })
    await agent.call('POST', '/v1/vectors/usage', { body: [1, 2] })
    expect((await agent.call('GET', '/v1/vectors/usage')).json['sum']).toEqual([1, 2])
  })

  test('append records, and watch them without a gap across two connections', async () => {
    const append = (body: string) => agent.call('POST', '/v1/logs/events', typed('text/plain', body))
    await append('first\n\ndata: 1')
    const events = agent.events('/v1/watch?namespace=events')
    const next = async (from = events) => (await from.next()).value!
    expect([await next(), await next()]).toMatchObject([
      { data: { value: 'first\n\ndata: 1' } },
      { event: 'caught-up' },
    ])
    await append('second')
    const { id, data } = await next()
    expect(data).toMatchObject({ op: 'append', value: 'second' })
    await events.return()
    await append('third')
    const resumed = agent.events('/v1/watch?namespace=events', { 'last-event-id': id! })
    expect((await next(resumed)).data['value']).toBe('third')
    await resumed.return()
  })

  test('say who has made a write, and page through the history of a name', async () => {
    const [path, said] = ['/v1/kv/orders/who', { by: 'staff-7', reason: 'a b' }]
    const query = '?by=staff-7&reason=a%20b'
    await agent.call('PUT', path + query, { body: 1 })
    const writes = [{ op: 'put', namespace: 'orders', name: 'who', value: 2 }]
    await agent.call('POST', `/v1/transactions${query}`, { body: { writes } })
    await agent.call('DELETE', path + query)
    const { json } = await agent.call('GET', '/v1/history/orders/who?limit=2')
    expect(json['entries']).toMatchObject([
      { op: 'delete', ...said, writer: { label: 'me' } },
      { value: 2, ...said },
    ])
    const rest = await agent.call('GET', `/v1/history/orders/who?limit=2&after=${encodeURIComponent(json['next']!)}`)
    expect(rest.json).toEqual({ entries: [expect.objectContaining({ op: 'put', value: 1, ...said })] })
    await agent.call('POST', `/v1/logs/events${query}&partition=who`, { body: 1 })
    expect((await agent.call('GET', '/v1/logs/events?partition=who')).json['entries']).toMatchObject([said])
  })

  test('count the records of a partition, with a receipt that the command verifies', async () => {
    const handle = cluster.log.log('events', { partition: 'counted' })
    await Promise.all([handle.append(1), handle.append(2)])
    const { json } = await agent.call('GET', '/v1/count?namespace=events&partition=counted&receipt=true')
    expect(json).toMatchObject({ count: 2, number: 2 })
    const { bytes, bundle, command } = json['receipt']! as { bytes: string; bundle: string; command: number }
    const file = join(folder, 'count')
    await writeFile(file, Buffer.from(bytes, 'base64'))
    await writeFile(`${file}.bundle`, Buffer.from(bundle, 'base64'))
    await cipherlog('receipt', 'verify', file, '--bundle', `${file}.bundle`, '--command', String(command))
  })

  test('export a partition with proofs, and never all partitions by mistake', async () => {
    const handle = cluster.log.log('events', { partition: 'exported' })
    await handle.append('shown')
    const { bytes } = await agent.call('GET', '/v1/export?namespace=events&partition=exported')
    const file = join(folder, 'export')
    await writeFile(file, bytes)
    expect(Buffer.from(bytes).toString()).toContain('"value":"shown"')
    await cipherlog(
      'audit',
      'export',
      file,
      cluster.profile.endpoints[0]!,
      '--partition-id',
      await handle.partitionId(),
    )
    const whole = await agent.call('GET', '/v1/export?namespace=events&partition=exported&selfContained=true')
    await writeFile(file, whole.bytes)
    await cipherlog('audit', 'export', file, '--events-only')
    const all = await agent.call('GET', '/v1/export?namespace=events')
    expect(all).toMatchObject(failure(400, 'ERR_AGENT_REQUEST', 'allPartitions'))
    const early = await agent.call('GET', '/v1/export?namespace=events&partition=exported&until=2999-01-01')
    expect(early).toMatchObject(failure(422, 'ERR_EXPORT_RANGE', 'has not ended'))
  })

  test('disclose one record as a file, and refuse a contribution to a sum', async () => {
    const { log } = cluster
    const disclose = (position: string) => agent.call('GET', `/v1/disclosure?position=${encodeURIComponent(position)}`)
    const { position } = await log.kv('orders').put('shown', { total: 5 })
    const { bytes: disclosure, headers } = await disclose(position)
    expect(headers['content-type']).toBe('application/octet-stream')
    const verified = verifyDisclosure({ disclosure, trustPolicy: log.trustPolicy })
    expect(verified).toMatchObject({ position, name: 'shown', value: { total: 5 } })
    const added = await log.counter('sales').add(1n, { cell: 'undisclosed' })
    expect(await disclose(added.position)).toMatchObject(failure(422, 'ERR_NOT_DISCLOSABLE', 'a sum'))
    expect(await disclose('17')).toMatchObject(failure(400, 'ERR_AGENT_REQUEST', 'is not a position'))
  })

  test('read the records of a partition in pages', async () => {
    const path = '/v1/logs/events?partition=acme'
    for (const body of [1, 2]) await agent.call('POST', path, { body })
    const { json } = await agent.call('GET', `${path}&limit=1`)
    const second = await agent.call('GET', `${path}&limit=1&cursor=${encodeURIComponent(json['next']!)}`)
    expect([json, second.json]).toMatchObject([{ entries: [{ value: 1 }] }, { entries: [{ value: 2 }] }])
    expect(second.json).not.toHaveProperty('next')
  })

  test('find a record by its field', async () => {
    await createKv(cluster, 'cars')
    await cipherlog('indexes', 'create', 'cars', 'plate', '--field', 'plate')
    await agent.call('PUT', '/v1/kv/cars/one', { body: { plate: 'AB' } })
    const { json } = await agent.call('GET', '/v1/indexes/cars/plate?value=AB')
    expect(json).toMatchObject({ entries: [{ name: 'one', value: { plate: 'AB' } }] })
  })

  test('stream a file above the limit of a body, which the commands read and replace', async () => {
    const [files, bytes] = ['/v1/files/shop%2Fitems', randomBytes(8 * 2 ** 20 + 1)]
    const sent = { body: bytes, headers: { 'content-type': 'application/octet-stream', 'if-none-match': '*' } }
    const { json, headers } = await agent.call('PUT', `${files}/scan?meta=[1]`, sent)
    expect(json).toMatchObject({ size: bytes.length, sha256: hash('sha256', bytes) })
    expect(await agent.call('PUT', `${files}/scan`, sent)).toMatchObject(failure(412, 'ERR_REJECTED_CHANGED'))
    expect((await agent.call('GET', files)).json).toEqual({ entries: [{ name: 'scan', meta: [1], ...json }] })
    const read = await agent.call('GET', `${files}/scan`)
    expect(read.headers).toMatchObject({ etag: headers.etag, 'content-length': String(bytes.length) })
    expect(read.bytes.equals(bytes)).toBe(true)

    const copy = join(folder, 'scan')
    await cipherlog('files', 'get', 'shop/items', 'scan', '--out', copy)
    expect([(await readFile(copy)).equals(bytes), (await stat(copy)).mode & 0o777]).toEqual([true, 0o600])
    await writeFile(copy, '')
    await cipherlog('files', 'put', 'shop/items', 'scan', copy)
    expect(await agent.call('GET', `${files}/scan`)).toMatchObject({ status: 200, headers: { 'content-length': '0' } })
    expect((await agent.call('DELETE', `${files}/scan`, { headers: { 'if-match': headers.etag } })).status).toBe(412)
    expect((await agent.call('DELETE', `${files}/scan`)).json).toEqual({ wasStored: true })
    expect(await agent.call('GET', `${files}/scan`)).toMatchObject(failure(404, 'ERR_NOT_FOUND'))
  })

  test('answer HEAD, and read one range of a file unless it has changed', async () => {
    const [path, bytes] = ['/v1/files/orders/ranged', randomBytes(1_100_000)]
    const { etag } = (await agent.call('PUT', path, typed('application/octet-stream', bytes))).headers
    const digest = `sha-256=:${hash('sha256', bytes, 'base64')}:`
    expect(await agent.call('HEAD', path)).toMatchObject({
      status: 200,
      headers: { etag, 'content-length': '1100000', 'accept-ranges': 'bytes', 'repr-digest': digest },
    })
    for (const [other, status] of Object.entries({
      [`${path}2`]: 404,
      '/v1/ready': 200,
      '/v1/watch?namespace=orders': 200,
    }))
      expect((await agent.call('HEAD', other)).status).toBe(status)
    const read = (range: string, more = {}) => agent.call('GET', path, { headers: { range, ...more } })
    for (const [range, start, end] of [
      ['0-0', 0, 1],
      ['523775-523776', 523_775, 523_777],
      ['1047552-', 1_047_552, 1_100_000],
      ['-5', 1_099_995, 1_100_000],
      ['7-99999999999999999999', 7, 1_100_000],
    ] as const) {
      const got = await read(`bytes=${range}`, { 'if-range': etag })
      expect([got.status, got.headers['content-range']]).toEqual([206, `bytes ${start}-${end - 1}/1100000`])
      expect(got.bytes.equals(bytes.subarray(start, end)), range).toBe(true)
    }
    for (const whole of [await read('bytes=5-', { 'if-range': '"older"' }), await read('bytes=1-2,5-6')])
      expect([whole.status, whole.bytes.equals(bytes)]).toEqual([200, true])
    expect(await read('bytes=1100000-')).toMatchObject({ status: 416, headers: { 'content-range': 'bytes */1100000' } })
  })

  test.each(['files', 'kv'])('store a body in %s only if it has its digest', async (kind) => {
    const [path, body] = [`/v1/${kind}/orders/digested`, randomBytes(600_000)]
    const put = (digest: string) =>
      agent.call('PUT', path, {
        body,
        headers: { 'content-type': 'application/octet-stream', 'content-digest': digest },
      })
    const right = `sha-512=:${hash('sha512', body, 'base64')}:`
    const wrong = `${right}, sha-256=:${hash('sha256', 'other', 'base64')}:`
    expect(await put(wrong)).toMatchObject(failure(400, 'ERR_AGENT_REQUEST', 'does not match'))
    expect(await put(hash('sha256', body))).toMatchObject(failure(400, 'ERR_AGENT_REQUEST', 'cannot check'))
    expect((await agent.call('HEAD', path)).status).toBe(404)
    expect((await put(`crc32c=:AAAAAA==:, ${right}`)).status).toBe(200)
  })

  test.each([
    ['files/nowhere/a', '', '404'],
    ['files/orders/a', 'content-type: image/png\r\n', '415'],
    ['kv/orders/a', '', '413'],
  ])(
    'refuse a body for %s in a way that reaches a caller which reads only after sending',
    async (path, more, status) => {
      const socket = connect(agent.socket).pause()
      const head = `PUT /v1/${path} HTTP/1.1\r\n${more}connection: close\r\ncontent-length: 9000000\r\n\r\n`
      expect(await new Promise((sent) => socket.write(head + 'x'.repeat(9_000_000), sent))).toBeNull()
      expect((await text(socket)).split(' ')[1]).toBe(status)
    },
  )

  test('refuse a file above 1 TB before its first byte, and so does the command', async () => {
    const headers = { 'content-length': 2 ** 40, expect: '100-continue' }
    expect(await agent.call('PUT', '/v1/files/orders/huge', { headers })).toMatchObject(
      failure(413, 'ERR_AGENT_REQUEST'),
    )
    const sparse = join(folder, 'sparse')
    await writeFile(sparse, '')
    await truncate(sparse, 2 ** 40)
    await expect(cipherlog('files', 'put', 'orders', 'huge', sparse)).rejects.toThrow('Divide it')
  })

  test('never pass a part of a file off as the whole, and neither does the command', async () => {
    const { log } = cluster
    const loose = async () => (await log.kv('shop/items', { partition: 'cipherlog/loose' }).page()).entries
    const socket = connect(agent.socket)
    socket.write('PUT /v1/files/shop%2Fitems/cut HTTP/1.1\r\ntransfer-encoding: chunked\r\n\r\n2\r\nab\r\n')
    await expect.poll(loose).toHaveLength(1)
    socket.destroy()
    await expect.poll(loose).toEqual([])
    expect(await log.files('shop/items').get('cut')).toBeUndefined()

    await log.files('shop/items').put('cut', randomBytes(600_000))
    for await (const { name, partition } of log.kv('shop/items').list({ allPartitions: true })) {
      if (name === '1' && partition?.startsWith('cipherlog/parts/'))
        await log.kv('shop/items', { partition }).delete(name)
    }
    await expect(agent.call('GET', '/v1/files/shop%2Fitems/cut')).rejects.toMatchObject({ code: 'ECONNRESET' })
    const before = await readdir(folder)
    await expect(cipherlog('files', 'get', 'shop/items', 'cut', '--out', join(folder, 'cut'))).rejects.toThrow(
      'ERR_FILE_GONE',
    )
    expect(await readdir(folder)).toEqual(before)
  })

  test('are all in the OpenAPI file, and each was checked against it', async () => {
    expect((await agent.call('GET', '/v1/ready')).status).toBe(200)
    expect((await agent.call('GET', '/v1/openapi.json')).json).toEqual(description)
    const operations = Object.values(description.paths).flatMap((methods) => Object.values(methods))
    expect(answered).toEqual(new Set(operations.map(({ operationId }) => operationId)))
  })
})

describe('a bad request gets an error that names its cause', () => {
  const tooLarge = new Uint8Array(8 * 2 ** 20 + 1)
  const chunked = { 'content-type': 'application/octet-stream', 'transfer-encoding': 'chunked' }
  const write = (fields: object) => ({ body: { writes: [{ op: 'put', namespace: 'orders', name: 'a', ...fields }] } })
  test.each<[string, string, Sent, number, string]>([
    ['GET', '/v2/kv', {}, 404, 'no such path'],
    ['POST', `${items}/bad`, { body: 1 }, 405, 'takes GET or PUT or DELETE'],
    ['GET', '/v1/kv/nowhere/bad', {}, 404, 'nowhere'],
    ['GET', '/v1/watch?namespace=nowhere', {}, 404, 'nowhere'],
    ['GET', '/v1/watch?after=7', {}, 400, 'position'],
    ['GET', '/v1/watch?since=soon', {}, 400, 'soon'],
    ['GET', `${items}/100%`, {}, 400, '%25'],
    ['GET', `${items}/s%F8ren`, {}, 400, 'UTF-8'],
    ['GET', `${items}?limit=0`, {}, 400, 'limit'],
    ['GET', `${items}?limit=1&limit=2`, {}, 400, 'twice'],
    ['GET', `${items}?after=x`, {}, 400, 'not a list cursor'],
    ['GET', `${items}/${'n'.repeat(70_000)}`, {}, 431, 'exceed 65536 bytes'],
    ['PUT', `${items}/bad?expires=1h`, { body: 1 }, 400, 'expires'],
    ['PUT', `${items}/bad?expiresIn=soon`, { body: 1 }, 400, 'expiresIn'],
    ['PUT', `${items}/bad`, { body: '{"a": 1,}' }, 400, 'not JSON'],
    ['PUT', `${items}/bad`, { body: '{"a": 1, "a": 2}' }, 400, 'twice'],
    ['PUT', `${items}/bad`, { body: '['.repeat(100_000) + ']'.repeat(100_000) }, 400, 'deep'],
    ['PUT', `${items}/bad`, typed('text/plain', Uint8Array.of(0xf8)), 400, 'not UTF-8'],
    ['PUT', `${items}/bad`, typed('text/plain; charset=latin1', 'a'), 415, 'latin1'],
    ['PUT', `${items}/bad`, typed('application/x-www-form-urlencoded', '1'), 415, 'Set Content-Type'],
    ['PUT', `${items}/bad`, { body: 1, headers: { 'content-encoding': 'gzip' } }, 415, 'Content-Encoding'],
    ['PUT', `${items}/bad`, { body: 1, headers: { 'if-match': '*' } }, 400, 'osition'],
    ['PUT', `${items}/bad`, { body: '', headers: { 'content-length': 2 ** 40 } }, 413, 'at most 8388608 bytes'],
    ['PUT', `${items}/bad`, { body: tooLarge, headers: chunked }, 413, 'at most 8388608 bytes'],
    ['PUT', `${items}/bad`, typed('application/octet-stream', tooLarge.subarray(1)), 400, 'bytes'],
    ['PUT', '/v1/kv/events/bad', { body: 1 }, 404, 'events'],
    ['POST', '/v1/counters/sales', { body: 1.5 }, 400, 'int'],
    ['POST', '/v1/counters/sales', { body: 2 ** 40 }, 400, 'amount'],
    ['POST', '/v1/transactions', write({}), 400, 'either value or bytes'],
    ['POST', '/v1/transactions', write({ bytes: 'AB==' }), 400, 'writes.0.bytes'],
    ['POST', '/v1/transactions', { ...write({ value: 1 }), headers: { 'idempotency-key': 'a' } }, 400, 'idempotency'],
  ])('%#: %s', async (method, path, sent, status, words) => {
    const { json, ...answer } = await agent.call(method, path, sent)
    expect([answer.status, json['error']]).toMatchObject([
      status,
      { message: expect.stringContaining(words) as string },
    ])
  })

  test('even if it is not HTTP, and no bad request writes anything', async () => {
    expect(await text(connect(agent.socket).end('GET /v1/kv/a b HTTP/1.1\r\n\r\n'))).toMatch(/^HTTP\/1.1 400[^]*%20/)
    expect([await cluster.log.kv('shop/items').get('bad'), agent.printed()]).toEqual([undefined, ''])
  })
})

test('each answer repeats the warning of its query, which the agent prints once', async () => {
  await agent.call('PUT', '/v1/kv/orders/zoned?partition=sql', { body: { at: '2033-03-09T23:30:00-05:00' } })
  const query = "select name from orders where value->>'at' > '2033-03-09 12:00'"
  const warnings = [{ code: 'time-without-zone', message: expect.stringContaining('zone') as string }]
  for (let i = 0; i < 2; i++)
    expect((await agent.call('POST', '/v1/sql', { body: { query } })).json).toEqual({
      rows: [{ name: 'zoned' }],
      warnings,
    })
  await expect.poll(() => agent.printed().match(/without a zone/g)).toHaveLength(1)
})

describe('access', () => {
  test('only the owner can use the socket, and a second agent cannot take it over', async () => {
    expect((await stat(agent.socket)).mode & 0o777).toBe(0o600)
    await expect(startAgent(cluster.directory)).rejects.toThrow('ERR_LISTEN_ADDRESS_IN_USE')
    expect((await agent.call('GET', '/v1/ready')).status).toBe(200)
  })

  test('a stop ends watches, and the socket that a killed agent leaves is replaced', async () => {
    const events = agent.events('/v1/watch?namespace=events&since=0s')
    await events.next()
    await link(agent.socket, `${agent.socket}.left`)
    expect(await agent.stop()).toBe(0)
    for await (const { event } of events) expect(event).not.toBe('error')
    await rename(`${agent.socket}.left`, agent.socket)
    agent = await startAgent(cluster.directory)
    expect((await agent.call('GET', '/v1/ready')).status).toBe(200)
  })

  test('a port needs a token', async () => {
    await expect(startAgent(cluster.directory, '--port', '0')).rejects.toThrow('requires --token-file')
    const [file, token] = [join(folder, 'token'), randomBytes(32).toString('hex')]
    await writeFile(file, `${token}\r\n`)
    const onPort = await startAgent(cluster.directory, '--port', '0', '--token-file', file)
    onTestFinished(async () => void (await onPort.stop()))
    const statuses = ['', 'Bearer', `Bearer ${token}0`, `bearer ${token}`].map(
      async (authorization) => (await onPort.call('GET', '/v1/ready', { headers: { authorization } })).status,
    )
    expect(await Promise.all(statuses)).toEqual([401, 401, 401, 200])
  })
})

test('a watch that has received no entry resumes from the id of its caught-up event', async () => {
  await createKv(cluster, 'quiet')
  const first = async (headers = {}) => {
    for await (const event of agent.events('/v1/watch?namespace=quiet&since=0s', headers)) return event
  }
  const { id } = (await first())!
  await cluster.log.kv('quiet').put('missed', 1)
  expect(await first({ 'last-event-id': id })).toMatchObject({ data: { name: 'missed' } })
})

test('a transaction condition accepts an ETag, and refuses text that is not a position', async () => {
  const { etag } = (await agent.call('PUT', '/v1/kv/orders/tagged', { body: 1 })).headers
  const named = { namespace: 'orders', name: 'tagged' }
  const statuses = []
  for (const position of [`W/${etag!}`, '17', etag, etag]) {
    const body = { conditions: [{ ...named, position }], writes: [{ op: 'delete', ...named }] }
    statuses.push((await agent.call('POST', '/v1/transactions', { body })).status)
  }
  expect(statuses).toEqual([400, 400, 200, 412])
})

test('forty small chunked bodies are accepted concurrently', async () => {
  const sent = { body: 1, headers: { 'transfer-encoding': 'chunked' } }
  const answers = await Promise.all(Array.from({ length: 40 }, () => agent.call('POST', '/v1/logs/events', sent)))
  expect(new Set(answers.map(({ status }) => status))).toEqual(new Set([200]))
})
