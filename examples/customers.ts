/**
 * Customer records of a web shop, behind an HTTP API made with Fastify. Two people may edit the same record: the second
 * write is refused, so no change is lost. An index finds a customer by e-mail address, and keeps addresses unique. When a
 * customer complains about a newsletter, the shop proves the consent to an outsider, who can read nothing else.
 *
 *     npx node examples/customers.ts
 */
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { type Cipherlog, CipherlogError } from 'cipherlog'
import { decodeTrustPolicy, verifyDisclosure } from 'cipherlog/verify'
import fastify, { type FastifyInstance } from 'fastify'
import { openOwnLog } from './own-log.ts'

interface Customer {
  name: string
  email: string
  city: string
  /** Cents. */
  credit: number
}

/** The API. An ETag is the position of a record. */
export function shop(log: Cipherlog): FastifyInstance {
  const customers = log.kv<Customer>('customers')
  // A disclosure shows a whole value, so consents are records of their own.
  const consents = log.kv<{ newsletter: boolean }>('consents')
  const app = fastify()

  app.get<{ Querystring: { prefix?: string; after?: string } }>('/customers', async ({ query }) => {
    const { entries, next } = await customers.page({ prefix: query.prefix, after: query.after, limit: 50 })
    return { customers: entries.map(({ name, value }) => ({ id: name, ...value })), after: next }
  })

  app.get<{ Querystring: { email: string } }>('/customer', async ({ query }, reply) => {
    const found = await customers.findOne('email', query.email)
    return found === undefined
      ? reply.code(404).send({ error: 'no such customer' })
      : { id: found.name, ...found.value }
  })

  app.get<{ Params: { id: string } }>('/customers/:id', async ({ params }, reply) => {
    const found = await customers.get(params.id)
    if (found === undefined) return reply.code(404).send({ error: 'no such customer' })
    return reply.header('etag', found.position).send(found.value)
  })

  app.put<{ Params: { id: string }; Body: Customer }>('/customers/:id', async ({ params, body, headers }, reply) => {
    const seen = headers['if-match']
    try {
      const done = await customers.put(params.id, body, seen === undefined ? { ifAbsent: true } : { ifPosition: seen })
      return await reply.header('etag', done.position).code(204).send()
    } catch (error) {
      const code = error instanceof CipherlogError ? error.code : undefined
      if (code === 'ERR_NOT_UNIQUE') return reply.code(409).send({ error: 'another customer has this address' })
      if (code !== 'ERR_REJECTED_CHANGED') throw error
      return reply.code(412).send({ error: 'somebody else has changed this record; read it again' })
    }
  })

  app.put<{ Params: { id: string } }>('/customers/:id/consent', async ({ params }, reply) => {
    await consents.put(params.id, { newsletter: true })
    return reply.code(204).send()
  })

  app.get<{ Params: { id: string } }>('/customers/:id/consent/proof', async ({ params }, reply) => {
    const found = await consents.get(params.id)
    if (found === undefined) return reply.code(404).send({ error: 'no consent' })
    return reply.send(await log.disclose(found.position))
  })
  return app
}

await using own = await openOwnLog({ customers: 'kv', consents: 'kv' }, async ({ cipherlog }) => {
  await cipherlog('indexes', 'create', 'customers', 'email', '--field', 'email', '--unique', '--ignore-case')
})
const app = shop(own.log)
const url = await app.listen({ host: '127.0.0.1', port: 0 })

const put = (id: string, customer: Customer, etag?: string): Promise<Response> =>
  fetch(`${url}/customers/${id}`, {
    method: 'PUT',
    headers: { 'content-type': 'application/json', ...(etag === undefined ? {} : { 'if-match': etag }) },
    body: JSON.stringify(customer),
  })

const [ann, ben] = [
  { name: 'Ann', email: 'ann@example.com', city: 'Oslo', credit: 0 },
  { name: 'Ben', email: 'ben@example.com', city: 'Bern', credit: 500 },
]
const created = await put('ann', ann)
await put('ben', ben)
const etag = created.headers.get('etag')!

// Two people have read Ann's record. Both change it.
console.log('first change:', (await put('ann', { ...ann, city: 'Bergen' }, etag)).status)
console.log('second change:', (await put('ann', { ...ann, credit: 900 }, etag)).status)
console.log('all customers:', await (await fetch(`${url}/customers`)).json())

console.log('by address:', await (await fetch(`${url}/customer?email=Ann@Example.com`)).json())
console.log('the same address again:', (await put('anna', { ...ann, name: 'Anna' })).status)

await fetch(`${url}/customers/ann/consent`, { method: 'PUT' })
const disclosure = await (await fetch(`${url}/customers/ann/consent/proof`)).bytes()
await app.close()

// The outsider has this file and the public trust policy, and needs no connection.
const trustPolicy = decodeTrustPolicy(await readFile(join(own.folder, 'trust-policy.cbor')))
const { name, value, logTime } = verifyDisclosure({ disclosure, trustPolicy })
console.log('proven:', name, value, 'at', new Date(logTime))
