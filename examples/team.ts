/**
 * Contacts that a team shares. Alice reads them with keys of her own, old ones and new ones. When her laptop is lost, it
 * cannot read anything that is written afterwards.
 *
 *     npx node examples/team.ts
 */
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { Cipherlog, CipherlogError } from 'cipherlog'
import { openOwnLog } from './own-log.ts'

interface Contact {
  readonly name: string
  readonly city: string
}

await using own = await openOwnLog({ contacts: 'kv' })
const { log, cipherlog, folder, passphrase } = own

// 5,000 contacts, as another program has saved them.
const rows = Array.from({ length: 5_000 }, (_, i) => `contact-${i},Name ${i},Oslo`)
await writeFile(join(folder, 'contacts.csv'), ['id,name,city', ...rows].join('\n'))
await cipherlog('import', 'contacts', join(folder, 'contacts.csv'), '--name-field', 'id')

// Alice asks to join, and gets an invitation. Both are lines of text, which can go by mail.
const laptop = join(folder, 'laptop')
const request = await cipherlog('--dir', laptop, 'join', log.replicas.preferred)
const invitation = await cipherlog('clients', 'add', 'alice', '--read', request)
await cipherlog('--dir', laptop, ...invitation.split(' ').slice(1))

const alice = await Cipherlog.open(laptop, { passphrase })
let count = 0
for await (const { value } of alice.kv<Contact>('contacts').list()) if (value.city === 'Oslo') count++
console.log('contacts in Oslo, as Alice reads them:', count)

// The laptop is lost. Its client is revoked, and the key is rotated.
await cipherlog('clients', 'revoke', 'alice', '--reason', 'laptop lost')
await log.kv<Contact>('contacts').put('contact-new', { name: 'Ben', city: 'Bern' })
const error: unknown = await alice
  .kv('contacts')
  .get('contact-new')
  .catch((reason: unknown) => reason)
console.log('the lost laptop gets', error instanceof CipherlogError ? error.code : error)
await alice.close()
