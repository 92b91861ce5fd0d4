/**
 * An application on a local node: `local-user.ts FOLDER NAME [stay]`. It stores a record under the name, and prints all names
 * whose records it can decrypt. With `stay` it does the same for each line of its input.
 *
 * With `KILL_AFTER`, a pattern, it is killed right after it has written or renamed such a file, or after the word `spawn`.
 */
import childProcess from 'node:child_process'
import fs from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'
import { createInterface } from 'node:readline'
import { defineSchema, open } from '../../packages/app/src/index.ts'

const { KILL_AFTER, NODE_OPTIONS } = process.env
function passed<T>(stage: unknown, result: T): T {
  if (KILL_AFTER !== undefined && new RegExp(KILL_AFTER).test(String(stage))) process.kill(process.pid, 'SIGKILL')
  return result
}

const [{ spawn }, { writeFileSync }, { rename }] = [childProcess, fs, fs.promises]
Object.assign(childProcess, {
  // With the runner's options, the node starts from a bundle.
  spawn: (program: string, args: string[], options: childProcess.SpawnOptions) =>
    passed('spawn', spawn(program, args, { ...options, env: { ...options.env, NODE_OPTIONS } })),
})
fs.writeFileSync = (path, ...others) => passed(path, writeFileSync(path, ...others))
fs.promises.rename = async (from, to) => passed(to, await rename(from, to))
syncBuiltinESMExports()

const [local, first, stay] = process.argv.slice(2)
const schema = defineSchema({
  namespaces: { notes: { machine: 'kv', indexes: { text: { fields: ['text'] } } } },
  clients: { api: { read: ['notes'], write: ['notes'] } },
})
const app = await open(schema, { local: local!, as: 'api' })

async function store(name: string): Promise<void> {
  await app.kv('notes').put(name, { text: name })
  passed('put', undefined)
  const names: string[] = []
  for await (const { value } of app.kv('notes').list()) names.push((value as { text: string }).text)
  console.log(`has ${names.sort().join()}`)
}

await store(first!)
if (stay !== undefined) for await (const name of createInterface(process.stdin)) await store(name)
await app.close()
