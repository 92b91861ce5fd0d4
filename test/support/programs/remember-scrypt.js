// Loaded with --import into the processes of tests with real commands, most of which open the same keyring again. The real
// scrypt runs once for each input, and later calls read its result from a folder that bundle.ts empties before each run.
import crypto from 'node:crypto'
import { existsSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'

const folder = new URL('../../../node_modules/.cache/programs/', import.meta.url)
const { scrypt } = crypto

crypto.scrypt = (password, salt, length, options, done) => {
  const inputs = [Buffer.from(password).toString('hex'), Buffer.from(salt).toString('hex'), length, options]
  const file = new URL(`scrypt-${crypto.hash('sha256', JSON.stringify(inputs))}`, folder)
  if (existsSync(file)) return process.nextTick(done, null, readFileSync(file))
  scrypt(password, salt, length, options, (error, key) => {
    if (error === null) {
      // Another process must never read half a key.
      const unfinished = new URL(crypto.randomUUID(), folder)
      writeFileSync(unfinished, key)
      renameSync(unfinished, file)
    }
    done(error, key)
  })
}
syncBuiltinESMExports()
