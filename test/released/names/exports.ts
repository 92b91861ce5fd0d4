/**
 * What the entries export, with members, parameters and results. Entries are found by their names, as a program finds
 * them, and types are compared by their structure. So files may move, and what is not exported may be renamed.
 *
 * A path is `ENTRY NAME` for a value and `ENTRY type NAME` for a type, followed by `.member`, `(1)` for the first parameter,
 * `()` for the result, `.new(1)` for a parameter of the constructor. Its form says who gives the value (`in`: the program,
 * `out`: Cipherlog, or `both`), and what it may be. `{PATH}` is an exported object type, `<PATH>` an exported union.
 */
import { createRequire } from 'node:module'
import { join } from 'node:path'
import type TS from 'typescript'

export type Line = readonly [kind: string, name: string, form: string]
type Way = 'in' | 'out' | 'both'
/** These lead to the inside of a node, whose types no entry exports. They are held, and nothing below them is. */
const leadsInside =
  /(RunningNode\.(replica|member|groups|metrics)|[nN]odeOptions\.admit|writeRestoredData\(1\)\.started|\.state)$/
const flipped = { in: 'out', out: 'in', both: 'both' } as const

interface Leaf {
  /** Such as `promise list `. */
  readonly prefix: string
  readonly word: string
  /** Of an object or a function of this project. */
  readonly type?: TS.Type
}
interface Place {
  readonly kind: string
  readonly path: string
  readonly way: Way
  readonly types: readonly TS.Type[]
  readonly isOptional: boolean
}

function open(checkout: string, entries: readonly string[]) {
  const ts = createRequire(join(checkout, 'package.json'))('typescript') as typeof TS
  const { options } = ts.convertCompilerOptionsFromJson(
    {
      target: 'ESNext',
      module: 'NodeNext',
      types: ['node'],
      strict: true,
      allowImportingTsExtensions: true,
      noEmit: true,
    },
    import.meta.dirname,
  )
  options.typeRoots = [join(checkout, 'node_modules/@types')]
  const fileOf = (entry: string): string | undefined =>
    ts.resolveModuleName(entry, import.meta.filename, options, ts.sys, undefined, undefined, ts.ModuleKind.ESNext)
      .resolvedModule?.resolvedFileName
  const program = ts.createProgram(
    entries.flatMap((entry) => fileOf(entry) ?? []),
    options,
  )
  const checker = program.getTypeChecker()
  const { SymbolFlags: S, TypeFlags: T } = ts

  function exportsOf(entry: string): Map<string, { symbol: TS.Symbol; isValue: boolean; isType: boolean }> {
    const source = program.getSourceFile(fileOf(entry) ?? '')
    const module = source && checker.getSymbolAtLocation(source)
    if (module === undefined) return new Map()
    // `export { type X }` of a class gives no value.
    const values = new Set(
      checker
        .getTypeOfSymbol(module)
        .getProperties()
        .map(({ name }) => name),
    )
    return new Map(
      checker.getExportsOfModule(module).map((exported) => {
        const symbol = exported.flags & S.Alias ? checker.getAliasedSymbol(exported) : exported
        return [exported.name, { symbol, isValue: values.has(exported.name), isType: (symbol.flags & S.Type) !== 0 }]
      }),
    )
  }

  const isForeign = (symbol: TS.Symbol | undefined): boolean =>
    symbol?.declarations?.every((each) => each.getSourceFile().fileName.includes('/node_modules/')) === true
  const isAnonymous = ({ symbol }: TS.Type): boolean => symbol === undefined || symbol.name.startsWith('__')
  const wrappers: Record<string, string> = {
    Promise: 'promise',
    AsyncGenerator: 'iteration',
    AsyncIterable: 'iteration',
    AsyncIterableIterator: 'iteration',
  }

  /** @param nameOf - of an exported type, whose members stand under that name. */
  function leavesOf(type: TS.Type, nameOf: (type: TS.Type) => string | undefined, prefix = ''): Leaf[] {
    const leaf = (word: string): Leaf[] => [{ prefix, word }]
    if (type.flags & T.Never) return []
    if (type.flags & (T.Any | T.Unknown | T.Void | T.Instantiable) || prefix.split(' ').length > 3) return leaf('any')
    if (type.flags & T.BooleanLike) return leaf('boolean')
    const name = nameOf(type)
    if (type.isUnion())
      return name === undefined ? type.types.flatMap((each) => leavesOf(each, nameOf, prefix)) : leaf(`<${name}>`)
    if (type.isStringLiteral() || type.isNumberLiteral()) return leaf(JSON.stringify(type.value))
    for (const [flag, word] of [
      [T.StringLike, 'string'],
      [T.NumberLike, 'number'],
      [T.BigIntLike, 'bigint'],
      [T.Undefined, 'undefined'],
      [T.Null, 'null'],
      [T.ESSymbolLike, 'symbol'],
    ] as const) {
      if (type.flags & flag) return leaf(word)
    }
    if (checker.isTupleType(type)) return leaf('list any')
    const wrapper = checker.isArrayType(type)
      ? 'list'
      : isForeign(type.symbol) && Object.hasOwn(wrappers, type.symbol.name)
        ? wrappers[type.symbol.name]
        : undefined
    if (wrapper !== undefined)
      return leavesOf(checker.getTypeArguments(type as TS.TypeReference)[0]!, nameOf, `${prefix}${wrapper} `)
    if (['Uint8Array', 'Buffer'].includes(type.symbol?.name)) return leaf('bytes')
    if (type.getCallSignatures().length + type.getConstructSignatures().length > 0) {
      return name === undefined ? [{ prefix, word: 'function', type }] : leaf(`<${name}>`)
    }
    if (name !== undefined) return leaf(`{${name}}`)
    return !isAnonymous(type) && isForeign(type.symbol) ? leaf('object') : [{ prefix, word: 'object', type }]
  }

  function membersOf(type: TS.Type): TS.Symbol[] {
    return type.getProperties().filter((member) => {
      const [declaration] = member.declarations ?? []
      if (/^(#|__|prototype$)/.test(member.name) || isForeign(member)) return false
      return (
        declaration === undefined ||
        !(ts.getCombinedModifierFlags(declaration) & (ts.ModifierFlags.Private | ts.ModifierFlags.Protected))
      )
    })
  }

  /** Members, parameters and results of what a place may hold. Of several objects or overloads, all count. */
  function placesIn({ path, way }: Place, types: readonly TS.Type[]): Place[] {
    const places: Place[] = []
    const members = types.flatMap(membersOf)
    for (const [name, found] of Map.groupBy(members, (member) => member.name)) {
      const isOptional = found.length < types.length || found.some(({ flags }) => flags & S.Optional)
      places.push({
        kind: 'member',
        path: `${path}.${name}`,
        way,
        isOptional,
        types: found.map((member) => checker.getTypeOfSymbol(member)),
      })
    }
    const isPublic = ({ declaration }: TS.Signature): boolean =>
      declaration === undefined ||
      !(
        ts.getCombinedModifierFlags(declaration as TS.Declaration) &
        (ts.ModifierFlags.Private | ts.ModifierFlags.Protected)
      )
    for (const [at, signatures] of [
      [path, types.flatMap((type) => type.getCallSignatures())],
      [`${path}.new`, types.flatMap((type) => type.getConstructSignatures()).filter(isPublic)],
    ] as const) {
      if (signatures.length === 0) continue
      const isOptional = (parameter: TS.Symbol | undefined): boolean => {
        const declaration = parameter?.valueDeclaration
        return (
          parameter === undefined ||
          (declaration !== undefined &&
            ts.isParameter(declaration) &&
            (checker.isOptionalParameter(declaration) || declaration.dotDotDotToken !== undefined))
        )
      }
      for (let i = 0; i < Math.max(...signatures.map(({ parameters }) => parameters.length)); i++) {
        const found = signatures.map(({ parameters }) => parameters[i])
        const types = found.flatMap((parameter) =>
          parameter === undefined ? [] : [checker.getTypeOfSymbol(parameter)],
        )
        places.push({
          kind: 'parameter',
          path: `${at}(${i + 1})`,
          way: flipped[way],
          isOptional: found.some(isOptional),
          types,
        })
      }
      const results = at === path ? signatures.map((signature) => signature.getReturnType()) : [checker.getAnyType()]
      places.push({ kind: 'result', path: `${at}()`, way, isOptional: false, types: results })
    }
    return places
  }

  /** A type with a name that no entry exports. Its members are held only if it is plain data, such as options. */
  function hiddenKindOf(type: TS.Type): 'data' | 'machinery' | undefined {
    const isInstance = (type.symbol?.flags & S.Class) !== 0 && type.getConstructSignatures().length === 0
    if (type.getCallSignatures().length > 0 || (!isInstance && type.getConstructSignatures().length > 0))
      return undefined
    if (isAnonymous(type) && (type.aliasSymbol === undefined || isForeign(type.aliasSymbol))) return undefined
    const hasMethods = membersOf(type).some(
      (member) => !(member.flags & S.Optional) && checker.getTypeOfSymbol(member).getCallSignatures().length > 0,
    )
    return isInstance || hasMethods ? 'machinery' : 'data'
  }

  const rootOf = (symbol: TS.Symbol, path: string, isType: boolean, way: Way): Place => ({
    ...{ kind: isType ? 'type' : 'value', path, way, isOptional: false },
    types: [isType ? checker.getDeclaredTypeOfSymbol(symbol) : checker.getTypeOfSymbol(symbol)],
  })
  const isClass = (symbol: TS.Symbol): boolean => (symbol.flags & S.Class) !== 0
  return { exportsOf, leavesOf, membersOf, placesIn, hiddenKindOf, rootOf, isClass }
}

const wordsOf = (leaves: readonly Leaf[], isOptional: boolean): string[] =>
  [...new Set([...leaves.map(({ prefix, word }) => prefix + word), ...(isOptional ? ['undefined'] : [])])].sort()

/** In a checkout of the release. What several entries export is described under the first of them. */
export function listExports(checkout: string, entries: readonly string[]): Line[] {
  const { exportsOf, leavesOf, placesIn, hiddenKindOf, rootOf, isClass } = open(checkout, entries)
  const lines = new Map<string, Line>()
  const [values, types] = [new Map<TS.Symbol, string>(), new Map<TS.Symbol, string>()]
  for (const entry of entries) {
    for (const [name, { symbol, isValue, isType }] of exportsOf(entry)) {
      for (const [kind, holds, known, path] of [
        ['value', isValue, values, `${entry} ${name}`],
        ['type', isType, types, `${entry} type ${name}`],
      ] as const) {
        if (holds && known.has(symbol)) lines.set(path, [kind, path, `= ${known.get(symbol)}`])
        else if (holds) known.set(symbol, path)
      }
    }
  }
  const symbols = new Map([...types].map(([symbol, path]) => [path, symbol]))
  // An alias of an alias loses its name.
  const declared = [...types].map(([symbol, path]) => [rootOf(symbol, path, true, 'out').types[0]!, path] as const)
  const aliases = new Map(declared.filter(([type]) => type.aliasSymbol !== undefined).reverse())
  const ways = new Map<string, Way>()
  const waiting = [...values].map(([symbol, path]) => rootOf(symbol, path, false, 'out'))
  function meet(path: string, way: Way): void {
    const symbol = symbols.get(path)!
    // Programs do not implement classes.
    const now = isClass(symbol) ? 'out' : ways.has(path) && ways.get(path) !== way ? 'both' : way
    if (now === ways.get(path)) return
    ways.set(path, now)
    waiting.push(rootOf(symbol, path, true, now))
  }
  function walk(place: Place, depth: number, isBelowHidden: boolean): void {
    const nameOf = (type: TS.Type): string | undefined => {
      if (depth === 0 && type === place.types[0]) return undefined
      return (
        (type.aliasSymbol && types.get(type.aliasSymbol)) ??
        aliases.get(type) ??
        (type.getConstructSignatures().length > 0 ? undefined : types.get(type.symbol))
      )
    }
    const leaves = place.types.flatMap((type) => leavesOf(type, nameOf))
    lines.set(place.path, [place.kind, place.path, `${place.way} ${wordsOf(leaves, place.isOptional).join(' | ')}`])
    for (const { word } of leaves) if (/^[{<]/.test(word)) meet(word.slice(1, -1), place.way)
    const inner = leaves.flatMap(({ type }) => type ?? [])
    const hidden = inner.map((type) => (depth === 0 && type === place.types[0] ? undefined : hiddenKindOf(type)))
    if (
      depth >= 4 ||
      leadsInside.test(place.path) ||
      hidden.includes('machinery') ||
      (isBelowHidden && hidden.includes('data'))
    )
      return
    // An exported type beside the others need not have their members.
    const isMixed = leaves.some(({ word }) => word.startsWith('{'))
    for (const each of placesIn(place, inner)) {
      walk(
        { ...each, isOptional: each.isOptional || (isMixed && each.kind === 'member') },
        depth + 1,
        isBelowHidden || hidden.includes('data'),
      )
    }
  }
  const drain = (): void => {
    for (let place; (place = waiting.shift()) !== undefined;) walk(place, 0, false)
  }
  for (const [symbol, path] of types) if (isClass(symbol)) meet(path, 'out')
  drain()
  // Programs give these through type parameters, which the walk does not follow.
  for (const name of ['NamespaceSchema', 'ClientSchema']) {
    meet(`cipherlog/app type ${name}`, 'in')
    drain()
  }
  for (const path of symbols.keys()) {
    if (ways.has(path)) continue
    meet(path, 'out')
    drain()
  }
  return [...lines.values()]
}

/** Why each line of then no longer holds, by its name. */
export function checkExports(checkout: string, entries: readonly string[], then: readonly Line[]): Map<string, string> {
  const { exportsOf, leavesOf, membersOf, placesIn, rootOf } = open(checkout, entries)
  const forms = new Map(then.map(([, path, form]) => [path, form]))
  const parentOf = (path: string): string => path.replace(/(\.new)?\(\d*\)$|\.[^.()]*$/, '')
  const children = Map.groupBy(
    then.filter(([kind]) => kind !== 'value' && kind !== 'type'),
    ([, path]) => parentOf(path),
  )
  const problems = new Map<string, string>()
  const exported = new Map(entries.map((entry) => [entry, exportsOf(entry)]))
  const find = (path: string) => exported.get(path.split(' ')[0]!)!.get(path.split(' ').at(-1)!)

  /** @param was - the path in the list; `shown` differs from it under a second name. */
  function compare(place: Place, was: string, shown: string): void {
    const leaves = place.types.flatMap((type) => leavesOf(type, () => undefined))
    const old = forms
      .get(was)!
      .replace(/^\w+ /, '')
      .split(' | ')
      .filter((word) => word !== '')
    const now = wordsOf(leaves, place.isOptional)
    const inner = leaves.flatMap(({ type }) => type ?? [])
    if (!fits(now, old, place.way)) problems.set(shown, `was ${old.join(' | ')}, is ${now.join(' | ')}`)
    const names = new Set(inner.flatMap(membersOf).map(({ name }) => name))
    for (const [, named] of now.some((word) => word.endsWith('any')) ? [] : old.join().matchAll(/\{([^}]+)\}/g)) {
      const lacking = (children.get(named!) ?? [])
        .map(([, path]) => path.slice(named!.length + 1))
        .filter((name) => !names.has(name))
      // What the named type itself has lost is said there.
      const symbol = find(named!)?.symbol
      const isOther =
        symbol === undefined ||
        !inner.some(
          (type) =>
            [type.symbol, type.aliasSymbol].includes(symbol) || type === rootOf(symbol, named!, true, 'out').types[0],
        )
      if (isOther && lacking.length > 0) problems.set(shown, `is no ${named} any more: it lacks ${lacking.join(', ')}`)
    }
    if (!children.has(was)) return
    // The list has the members of an exported type under that type's name, so they do not count for a result beside it.
    const beside = [...old.join().matchAll(/\{([^}]+)\}/g)].map(([, named]) => find(named!)?.symbol)
    const own = inner.filter(({ symbol }) => symbol === undefined || !beside.includes(symbol))
    const listed = place.way === 'out' && own.length > 0 ? own : inner
    const places = new Map(placesIn(place, listed).map((each) => [each.path.slice(place.path.length), each]))
    for (const [, path] of children.get(was)!) {
      const step = path.slice(was.length)
      if (places.has(step)) compare(places.get(step)!, path, shown + step)
      else problems.set(shown + step, 'is gone')
    }
    for (const [step, { kind, way, isOptional }] of places) {
      const isNeeded = !isOptional && (kind === 'parameter' ? way !== 'out' : kind === 'member' && way === 'in')
      if (isNeeded && !forms.has(was + step)) problems.set(shown + step, 'is new, and programs have to give it')
    }
  }

  for (const [kind, path, form] of then.filter(([kind]) => kind === 'value' || kind === 'type')) {
    const found = find(path)
    const first = form.startsWith('= ') ? form.slice(2) : path
    if (found === undefined || !(kind === 'type' ? found.isType : found.isValue)) problems.set(path, 'is gone')
    else if (first === path || find(first)?.symbol !== found.symbol) {
      compare(rootOf(found.symbol, path, kind === 'type', forms.get(first)!.split(' ')[0] as Way), first, path)
    }
  }
  return problems
}

/** What programs gave is still taken, and what they got is of the same kinds. Results may have further literals. */
function fits(now: readonly string[], then: readonly string[], way: Way): boolean {
  const plain = (words: readonly string[]): string[] =>
    words.map((word) => word.replace(/\{.*\}$/, 'object').replace(/<.*>$/, 'any'))
  const wide = (word: string): string => word.replace(/".*"$/, 'string').replace(/-?[\d.]+$/, 'number')
  const covers = (words: readonly string[], word: string): boolean =>
    words.some(
      (each) =>
        each === word ||
        each === wide(word) ||
        (each.endsWith('any') && word.startsWith(each.slice(0, -3))) ||
        (word.endsWith('any') && each.startsWith(word.slice(0, -3))),
    )
  const [a, b] = [plain(now), plain(then)]
  return (
    (way === 'out' || b.every((word) => covers(a, word))) &&
    (way === 'in' || a.every((word) => covers(b.map(wide), wide(word))))
  )
}
