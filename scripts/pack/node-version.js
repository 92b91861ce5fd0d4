// The first thing that an application loads. Plain JavaScript, so that an old Node can say what is wrong.
// An import of `node:process` would open the standard streams, which slows the start.
const { process } = globalThis

const [major, minor] = process.versions.node.split('.').map(Number)
if (major < 22 || (major === 22 && minor < 19)) {
  throw new Error(`cipherlog needs Node 22.19 or newer, this is ${process.version}; run it with a newer Node.`)
}
