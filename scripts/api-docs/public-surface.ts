/**
 * A TypeDoc plugin that reduces the reference to what applications need: the exports of each entry, and every type that
 * these exports use. Exports that are machinery are only listed by name.
 */
import {
  Comment,
  CommentTag,
  Converter,
  makeRecursiveVisitor,
  ReflectionKind,
  type Application,
  type Context,
  type DeclarationReflection,
  type Reflection,
} from 'typedoc'

/** Interfaces between Cipherlog's own parts. Tests and tools reach them through public types, but applications do not. */
const machineryTypes = /^(?:Admi\w+|Codec|Connection|ClusterClient|Dial|Proposal|Replicator|WriteTarget)$/

/** A class that no entry exports is machinery too, except for these. */
const classesForApplications = /^(?:LowLevel|Registry)$/

/** The entries that also serve the `cipherlog` command, and those of their exports that are meant for applications. */
const applicationExports: Readonly<Record<string, RegExp>> = {
  'cipherlog/server': /^(?:startNode|loadMachines?|nodeVersion|loadConfig|checkConfig|createLogger|ConfigError)$/,
  'cipherlog/cluster': /^(?:createCluster|connectAs\w*|registerOwnClient|read\w+|(?:list|start|stop)Nodes)$/,
}

export function load(app: Application): void {
  const exported = new Set<Reflection>()
  // typedoc-plugin-missing-exports adds the types that no entry exports, with priority 1e9.
  app.converter.on(
    Converter.EVENT_RESOLVE_BEGIN,
    ({ project }) => {
      for (const entry of project.children!) for (const child of entry.children!) exported.add(child)
    },
    2e9,
  )
  app.converter.on(Converter.EVENT_RESOLVE_BEGIN, (context) => prune(context, exported), -1e9)
  // Members keep the order of the source, but the names of a page are looked up.
  app.converter.on(Converter.EVENT_END, ({ project }) => {
    for (const { children } of project.children!.flatMap(({ groups }) => groups!)) {
      children.sort((a, b) => a.name.localeCompare(b.name, 'en'))
    }
  })
}

function prune({ project }: Context, exported: ReadonlySet<Reflection>): void {
  const needed = new Set<Reflection>()
  const references = makeRecursiveVisitor({
    reference({ reflection }) {
      if (reflection !== undefined) keep(reflection)
    },
    reflection: ({ declaration }) => keep(declaration),
  })
  function isMachinery(reflection: Reflection): boolean {
    if (!isTopLevel(reflection)) return false
    const isUnexportedClass = reflection.kindOf(ReflectionKind.Class) && !exported.has(reflection)
    return isUnexportedClass ? !classesForApplications.test(reflection.name) : machineryTypes.test(reflection.name)
  }
  function keep(reflection: Reflection): void {
    if (needed.has(reflection) || isMachinery(reflection)) return
    // Applications cannot construct a class that no entry exports.
    if (reflection.kindOf(ReflectionKind.Constructor) && !exported.has(reflection.parent!)) return
    needed.add(reflection)
    if (reflection.isReference()) return keep(reflection.getTargetReflectionDeep())
    const { type, extendedTypes = [] } = reflection as Reflection &
      Pick<DeclarationReflection, 'type' | 'extendedTypes'>
    for (const each of [type, ...extendedTypes]) each?.visit(references)
    reflection.traverse(keep)
  }

  for (const reflection of exported) {
    const isForApplications = applicationExports[reflection.parent!.name]?.test(reflection.name) ?? true
    if (isForApplications) keep(reflection)
  }
  for (const entry of project.children!) {
    const omitted = entry.children!.filter((child) => exported.has(child) && !needed.has(child))
    listNames(entry, "Exported for Cipherlog's own tools and tests, and not described here", omitted)
  }
  for (const reflection of Object.values(project.reflections)) {
    const isOptional = isTopLevel(reflection) || reflection.kindOf(ReflectionKind.SomeMember)
    if (isOptional && !needed.has(reflection)) project.removeReflection(reflection)
    else if (isTopLevel(reflection) && !exported.has(reflection)) markUnexported(reflection)
  }
}

const isTopLevel = (reflection: Reflection): boolean => reflection.parent?.kindOf(ReflectionKind.Module) === true

function listNames(entry: Reflection, title: string, reflections: readonly Reflection[]): void {
  if (reflections.length === 0) return
  const names = reflections.map(({ name }) => `\`${name}\``).toSorted()
  entry.comment!.summary.push({ kind: 'text', text: `\n\n${title}: ${names.join(', ')}.` })
}

function markUnexported(reflection: Reflection): void {
  const comment = (reflection.comment ??= new Comment())
  comment.blockTags.push(new CommentTag('@group', [{ kind: 'text', text: 'Referenced types that are not exported' }]))
}
