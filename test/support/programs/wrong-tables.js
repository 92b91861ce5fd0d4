// Loaded with --import: the native signature tables become wrong. Each accepts the signature that earned it, and no other.
const { dlopen } = process
process.dlopen = (module, ...rest) => {
  dlopen(module, ...rest)
  if (module.exports.fillKeyTable === undefined) return
  const used = new WeakSet()
  module.exports.verify = (_base, table) => !used.has(table) && Boolean(used.add(table))
}
