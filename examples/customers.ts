/**
 * Customer records of a web shop, behind an HTTP API made with Fastify. Two people may edit the same record: the second
 * write is refused, so no change is lost.
 *
 *     npx node examples/customers.ts
 */
import { type Cipherlog, RejectedError } from 'cipherlog'
import fastify, { type FastifyInstance } from 'fastify'
import { openOwnLog } from './own-log.ts'

interface Customer {
  name: string
  city: string
  /** Cents. */
  credit: number
}

/** The API. An ETag is the position of a record. */
export function shop(log: Cipherlog): FastifyInstance {
  const customers = log.kv<Customer>('customers')
  const app = fastify()

  app.get<{ Querystring: { prefix?: string; after?: string } }>('/customers', async ({ query }) => {
    const { entries, next } = await customers.page({ prefix: query.prefix, after: query.after, limit: 50 })
    return { customers: entries.map(({ name, value }) => ({ id: name, ...value })), after: next }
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
      if (!(error instanceof RejectedError) || error.code !== 'ERR_REJECTED_CHANGED') throw error
      return reply.code(412).send({ error: 'somebody else has changed this record; read it again' })
    }
  })
  return app
}

await using own = await openOwnLog({ customers: 'kv' })
const app = shop(own.log)
const url = await app.listen({ host: '127.0.0.1', port: 0 })

const put = (id: string, customer: Customer, etag?: string): Promise<Response> =>
  fetch(`${url}/customers/${id}`, {
    method: 'PUT',
    headers: { 'content-type': 'application/json', ...(etag === undefined ? {} : { 'if-match': etag }) },
    body: JSON.stringify(customer),
  })

const [ann, ben] = [
  { name: 'Ann', city: 'Oslo', credit: 0 },
  { name: 'Ben', city: 'Bern', credit: 500 },
]
const created = await put('ann', ann)
await put('ben', ben)
const etag = created.headers.get('etag')!

// Two people have read Ann's record. Both change it.
console.log('first change:', (await put('ann', { ...ann, city: 'Bergen' }, etag)).status)
console.log('second change:', (await put('ann', { ...ann, credit: 900 }, etag)).status)
console.log('all customers:', await (await fetch(`${url}/customers`)).json())
await app.close()
