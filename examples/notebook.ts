/**
 * A notebook on two devices that are offline most of the time. Each changes its own copy. Once it is online, it merges
 * the copy with the one on the log, and nobody's notes are lost. Servers see that something was written.
 *
 *     npx node examples/notebook.ts
 */
import { isDeepStrictEqual } from 'node:util'
import * as merging from 'cipherlog/merging'
import { openOwnLog } from './own-log.ts'

await using own = await openOwnLog({ notebook: 'kv' })
const notebook = own.log.kv<Notes>('notebook')

type Notes = merging.MergingMap<merging.Register<string>>
const notes = merging.mapOf<merging.Register<string>>(merging.register)
const write = (copy: merging.Copy<Notes>, title: string, text: string): Notes =>
  copy.change((all, writer) => notes.change(all, writer, title, (note) => merging.register.set(note, writer, text)))
const online = (copy: merging.Copy<Notes>): Promise<Notes> => copy.sync(notebook, 'shared')

// Both devices begin with the same notes.
const [laptop, phone] = [merging.createCopy(notes), merging.createCopy(notes)]
write(laptop, 'shopping', 'tea')
write(laptop, 'ideas', 'a log')
await online(laptop)
await online(phone)

// Offline, the phone changes one note and writes another, while the laptop removes one.
write(phone, 'shopping', 'tea, milk')
write(phone, 'trip', 'pack a tent')
laptop.change((all) => notes.remove(all, 'ideas'))

// Online again, in any order.
await online(laptop)
await online(phone)
await online(laptop)

for (const title of notes.names(laptop.state).sort()) {
  console.log(`${title}: ${merging.register.value(notes.get(laptop.state, title)!)}`)
}
console.log('both devices have the same notes:', isDeepStrictEqual(laptop.state, phone.state))
