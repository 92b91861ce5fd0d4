/** Puts the WebAssembly of the BFV library into a bundle. */
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Plugin } from 'rolldown'
import { root } from './entries.ts'

const sealBuilds: Readonly<Record<string, string>> = { 'node-seal': 'seal_throws', 'node-seal/allows': 'seal_allows' }

/** The BFV library fetches its WebAssembly from beside itself. A bundled script, or one from a Blob, has nothing beside it. */
export const sealInside: Plugin = {
  name: 'seal-inside',
  resolveId: (name) => (Object.hasOwn(sealBuilds, name) ? `\0${name}` : null),
  async load(id) {
    if (!id.startsWith('\0node-seal')) return null
    const library = join(root, 'node_modules/node-seal/dist', sealBuilds[id.slice(1)]!)
    const wasm = await readFile(`${library}.wasm`, 'base64')
    return `import create from ${JSON.stringify(`${library}.js`)}
      function wasmBinary() {
        const text = atob('${wasm}')
        const bytes = new Uint8Array(text.length)
        for (let i = 0; i < text.length; i++) bytes[i] = text.charCodeAt(i)
        return bytes
      }
      export default () => create({ wasmBinary: wasmBinary(), locateFile: (path) => path })`
  },
  // A bundler would look for the file that the library names. Its branch for Node only reads that file, and needs a real URL.
  transform: (code, id) =>
    id.includes('node-seal')
      ? code.replaceAll('import.meta.url', '"file:///"').replaceAll('if(ENVIRONMENT_IS_NODE)', 'if(false)')
      : null,
}
