// Loaded into every Node under Wine, whose PowerShell does nothing. Each process records its command line in the form that
// Windows reports, and a question to PowerShell is answered from those records.
const childProcess = process.getBuiltinModule('node:child_process')
const { realpathSync, writeFileSync } = process.getBuiltinModule('node:fs')
const { registerHooks, syncBuiltinESMExports } = process.getBuiltinModule('node:module')
const { join } = process.getBuiltinModule('node:path')
const { fileURLToPath, pathToFileURL } = process.getBuiltinModule('node:url')
const { promisify } = process.getBuiltinModule('node:util')
const { isMainThread } = process.getBuiltinModule('node:worker_threads')

const recordOf = (pid) => join(process.env.COMMAND_LINES, String(pid))
const words = [process.execPath, ...process.execArgv, ...process.argv.slice(1)]
const line = words.map((word) => (word.includes(' ') ? `"${word}"` : word)).join(' ')
if (isMainThread) writeFileSync(recordOf(process.pid), line)

const { execFile, spawn } = childProcess
// A local node gets few variables of its user, but needs this file too.
const { COMMAND_LINES, NODE_OPTIONS } = process.env
childProcess.spawn = (program, args, options) =>
  spawn(program, args, options?.env ? { ...options, env: { COMMAND_LINES, NODE_OPTIONS, ...options.env } } : options)
childProcess.execFile = (...args) => execFile(...args)
childProcess.execFile[promisify.custom] = (program, args, options) => {
  if (program !== 'powershell.exe') return promisify(execFile)(program, args, options)
  const print = 'process.stdout.write(fs.readFileSync(process.argv[1]))'
  return promisify(execFile)(process.execPath, ['-e', print, recordOf(/\d+$/.exec(args.at(-1))[0])], options)
}
syncBuiltinESMExports()

// Wine has no junctions, so the links of the workspace are those of Linux. Only the native `realpath` sees through them.
const realUrls = new Map()
registerHooks({
  resolve(specifier, context, next) {
    const found = next(specifier, context)
    if (!/\/node_modules\/@cipherlog\/.*\/(?:src\/.*\.ts|bin\/.*\.js)$/.test(found.url)) return found
    if (!realUrls.has(found.url))
      realUrls.set(found.url, pathToFileURL(realpathSync.native(fileURLToPath(found.url))).href)
    return { ...found, url: realUrls.get(found.url) }
  },
})
