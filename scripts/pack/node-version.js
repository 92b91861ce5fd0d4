// The first thing that an application loads. Plain JavaScript, so that an old Node can say what is wrong.
// An import of `node:process` would open the standard streams, which slows the start.
const { process } = globalThis

// Bun and Deno report a version of Node that says little about them.
if (parseInt(process.versions.node) < 26 && !process.versions.bun && !process.versions.deno) {
  throw new Error(`cipherlog needs Node 26 or newer, this is ${process.version}; run it with a newer Node.`)
}
