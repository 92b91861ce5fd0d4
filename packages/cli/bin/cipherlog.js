#!/usr/bin/env node
// Plain JavaScript, so that an old Node can say what is wrong instead of failing to parse.
import process from 'node:process'

// Bun and Deno report a version of Node that says little about them.
if (parseInt(process.versions.node) < 26 && !process.versions.bun && !process.versions.deno) {
  process.stderr.write(
    `cipherlog needs Node 26 or newer, this is ${process.version}; run it with a newer Node. \`npm install node@26\` in your project gives npx one.\n`,
  )
  process.exit(70)
}
await import('../src/main.ts')
