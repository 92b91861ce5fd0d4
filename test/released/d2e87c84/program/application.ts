/** The definitions that the writer of the data and its reader share. */
import { defineSchema, open } from 'cipherlog/app'

const namespaces = ['carts', 'activity', 'offsets', 'streets', 'shopping', 'flights'] as const

export const schema = defineSchema({
  namespaces: {
    carts: { machine: 'kv', partitioned: true, subject: ({ partition }) => partition ?? null, expiresIn: '30d' },
    activity: { machine: 'log', partitioned: true },
    offsets: { machine: 'kv' },
    streets: { machine: 'kv', search: ['street'] },
    shopping: { machine: 'kv' },
    flights: {
      machine: 'statistics',
      measures: {
        delay: { min: -120, max: 1440, unit: 'min', buckets: [0, 15, 30, 60] },
        distance: { min: 0, max: 5000, decimals: 1 },
      },
      groups: { origin: ['LAX', 'PHX', '*', null] },
      related: ['delay', 'distance'],
    },
  },
  clients: {
    service: { read: namespaces, write: namespaces, erase: ['*'] },
    reporter: { read: ['streets'] },
  },
})

export const patience = { readMsMax: 60_000, proposeMsMax: 120_000 }

export const openShop = (local: string) => open(schema, { local, as: 'service', ...patience })
export type Shop = Awaited<ReturnType<typeof openShop>>

export const openNotes = (local: string) =>
  open(defineSchema({ namespaces: { notes: { machine: 'kv' }, events: { machine: 'log' } } }), { local, ...patience })

export const addJanuary = (shop: Shop) =>
  shop.statistics('flights').add(
    [
      { delay: -5, distance: 300, origin: 'LAX' },
      { delay: 10, distance: 600, origin: 'LAX' },
      { delay: 25, distance: 900, origin: 'PHX' },
      { delay: null, distance: 412.5, origin: 'SFO' },
    ],
    { cell: '2027-01', idempotencyKey: 'january' },
  )

export const mailer = { consumer: 'mailer', offsets: 'offsets' }
