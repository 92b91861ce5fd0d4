/** The definitions that the writer of the data and its reader share. */
import { defineSchema, open } from 'cipherlog/app'
import { z } from 'zod'

export const namespaces = ['activity', 'attachments', 'bills'] as const

export const schema = defineSchema({
  namespaces: {
    activity: { machine: 'log', partitioned: true, keep: '400d', value: z.strictObject({ action: z.string() }) },
    attachments: { machine: 'files', partitioned: true },
    bills: {
      machine: 'kv',
      partitioned: true,
      value: z.strictObject({ buyer: z.string(), cents: z.number().min(0), due: z.string(), note: z.string() }),
      columns: { cents: 'integer', due: 'date' },
      search: ['note'],
      indexes: { buyer: { fields: ['buyer'] } },
    },
  },
  clients: {
    service: { read: namespaces, write: namespaces, erase: namespaces },
    reporter: { read: ['bills'] },
  },
})

const patience = { readMsMax: 60_000, proposeMsMax: 120_000 }

export const openShop = (local: string, as?: 'service' | 'reporter') => open(schema, { local, as, ...patience })
export type Shop = Awaited<ReturnType<typeof openShop>>

export const openNotes = (local: string) =>
  open(defineSchema({ namespaces: { notes: { machine: 'kv' } } }), { local, ...patience })

export const signUp = (shop: Shop, partition: string) =>
  shop
    .log('activity', { partition })
    .append({ action: 'sign up' }, { tags: { actor: 'ada' }, idempotencyKey: `sign-up-${partition}` })

export const billOf = (buyer: string, cents: number, note = 'Oil') => ({
  buyer,
  cents,
  due: '2027-03-01 10:30:00+01',
  note,
})
